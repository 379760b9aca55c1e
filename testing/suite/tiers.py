"""The tiers of the tests. CONTRIBUTING.md gives the contents and the budget of each."""

from enum import IntEnum


class Tier(IntEnum):
    """The command that runs a test. CI runs the first three, and `make test-full` runs all four."""

    TEST = 1
    LINT = 2
    SYSTEM = 3
    FULL = 4

    @property
    def word(self) -> str:
        """Its name in `suite:` comments and in the names of parts."""
        return self.name.lower()


BY_WORD = {tier.word: tier for tier in Tier}
