"""The time and CPU that tests take, with their servers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

# The name for what happens outside the tests, such as the start of a server that a class shares.
FIXTURES = "(fixtures)"


@dataclass(frozen=True)
class Cost:
    """Elapsed time and CPU time."""

    seconds: float = 0.0
    cpu_seconds: float = 0.0

    def __add__(self, other: Cost) -> Cost:
        return Cost(self.seconds + other.seconds, self.cpu_seconds + other.cpu_seconds)


def add_costs(totals: dict[str, Cost], more: Mapping[str, Cost]) -> None:
    """Adds costs to those of the same names."""
    for name, cost in more.items():
        totals[name] = totals.get(name, Cost()) + cost


@dataclass
class Timeline:
    """Divides the cost of a command among its tests, which run one after another."""

    current: str
    total: Cost = Cost()
    costs: dict[str, Cost] = field(default_factory=dict)

    def advance(self, started: Sequence[str], total: Cost) -> None:
        """Charges the growth of the command's total to the current test, and moves on to the last started one."""
        # A sample misses a process that ends while it is taken. The next sample finds its time in its parent.
        growth = Cost(total.seconds - self.total.seconds, max(0, total.cpu_seconds - self.total.cpu_seconds))
        add_costs(self.costs, {self.current: growth})
        self.total += growth

        for test in started:
            self.costs.setdefault(test, Cost())
            self.current = test


def costliest(costs: Mapping[str, Cost], count: int) -> list[str]:
    """Returns a line for each of the entries that took the most CPU."""
    ranked = sorted(costs.items(), key=lambda item: item[1].cpu_seconds, reverse=True)
    return [f"{cost.cpu_seconds:8.1f} s of CPU in {cost.seconds:6.1f} s  {name}" for name, cost in ranked[:count]]
