"""Decides which parts a command runs, before anything is built."""

from collections.abc import Sequence
from difflib import get_close_matches

from testing.suite.runner import Part
from testing.suite.tiers import Tier


def of_tier(available: Sequence[Part], tier: Tier) -> list[Part]:
    """Returns the parts that a tier's command runs."""
    return [part for part in available if tier in (part.tier, Tier.FULL)]


def named(available: Sequence[Part], name: str) -> list[Part]:
    """Returns the part with this name, and those below it."""
    if found := [part for part in available if part.is_named(name)]:
        return found
    known = sorted(part.name for part in available)
    raise ValueError(f"there is no part {name}; choose from {', '.join(get_close_matches(name, known, 5) or known)}")


def of_names(available: Sequence[Part], names: Sequence[str], tier: Tier) -> list[Part]:
    """Returns the named parts, and those of the tier below them. A group without any gives its first tier instead."""
    selected: set[str] = set()
    for name in names:
        group = named(available, name)
        members = of_tier(group, tier) or of_tier(group, min(part.tier for part in group))
        selected.update([name], (part.name for part in members))
    return [part for part in available if part.name in selected]


def of_text(available: Sequence[Part], names: Sequence[str], tier: Tier) -> list[Part]:
    """Returns the parts that may have a test with the text of T in its name."""
    within = {part.name for name in names for part in named(available, name)}
    found = [part for part in available if part.may_match and (not names or part.name in within)]
    if tier is Tier.FULL:
        return found
    # A short word must not start further server releases, mutation tests or floods.
    found = [part for part in found if not part.repeat or part.name in names]
    return [part for part in found if part.tier is not Tier.FULL or part.name in names] or found


def of_crate(available: Sequence[Part], crate: str) -> list[Part]:
    """Returns the parts of a crate that need no server. `crate` is its folder or its package."""
    crates = sorted({part.name.split("/")[1] for part in available if part.is_named("cargo")})
    folder = crate.rstrip("/").rpartition("/")[2].removeprefix("highwater-")
    if folder not in crates:
        problem = f"there is no crate {crate}" if crate else "name a crate, as in `make check P=cdc`"
        raise ValueError(f"{problem}; choose from {', '.join(crates)}")
    return [part for part in named(available, f"cargo/{folder}") if part.needs_no_server and part.may_match]
