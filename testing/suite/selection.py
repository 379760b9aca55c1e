"""Decides which parts a command runs, before anything is built."""

import re
from collections.abc import Collection, Sequence
from difflib import get_close_matches

from testing.suite.runner import Part
from testing.suite.skips import ASSIGNED
from testing.suite.tiers import Tier

SYNONYMS = {"cut over": "cutover", "mariadb": "mysql", "postgresql": "postgres", "sql server": "sqlserver"}
# This many consecutive seeds run every part that rotates.
TURNS = 3


def of_tiers(available: Sequence[Part], tiers: Collection[Tier]) -> list[Part]:
    """Returns the parts of some tiers. The full tier includes the others."""
    return [part for part in available if part.tier in tiers or Tier.FULL in tiers]


def for_other_seeds(selected: Sequence[Part], seed: int, scale: int) -> list[Part]:
    """Returns the parts that rotate, and whose turn it is not. Each step of `scale` adds the next seed's turn."""
    # A part to which CI leaves its skipped tests is the only one that runs them.
    rotating = [it for it in selected if it.rotates and it.tier is Tier.FULL and it.name not in ASSIGNED.values()]
    # Similar names follow each other, so each seed gets some of every subject.
    rotating.sort(key=lambda part: part.name)
    return [part for place, part in enumerate(rotating) if (place - seed) % TURNS >= scale]


def of_subjects(available: Sequence[Part], subjects: Sequence[str]) -> list[Part]:
    """Returns the parts in whose names, folders or files a word starts with one of the subjects."""

    def words(text: str) -> str:
        text = re.sub(r"[\W_]+", " ", f" {text.lower()}")
        for synonym, word in SYNONYMS.items():
            text = text.replace(synonym, word)
        return text

    def is_about(part: Part, subject: str) -> bool:
        return subject[0].isalnum() and any(words(subject) in words(text) for text in (part.name, *part.modules))

    for subject in subjects:
        if not any(is_about(part, subject) for part in available):
            crates = {part.target.folder.name for part in available if part.target}
            folders = {module.split(".")[2] for part in available for module in part.modules if ".e2e." in module}
            known = sorted({name.replace("_", "-") for name in crates | folders})
            raise ValueError(f"nothing in these tiers is about {subject}; their subjects include {', '.join(known)}")
    return [part for part in available if any(is_about(part, subject) for subject in subjects)]


def named(available: Sequence[Part], name: str) -> list[Part]:
    """Returns the part with this name, and those below it."""
    if found := [part for part in available if part.is_named(name)]:
        return found
    known = sorted(part.name for part in available)
    raise ValueError(f"there is no part {name}; choose from {', '.join(get_close_matches(name, known, 5) or known)}")


def of_names(available: Sequence[Part], names: Sequence[str], tiers: Collection[Tier]) -> list[Part]:
    """Returns the named parts, and those of the tiers below them. A group without any gives its first tier."""
    selected: set[str] = set()
    for name in names:
        group = named(available, name)
        members = of_tiers(group, tiers) or of_tiers(group, [min(part.tier for part in group)])
        selected.update([name], (part.name for part in members))
    return [part for part in available if part.name in selected]


def of_text(available: Sequence[Part], names: Sequence[str], tiers: Collection[Tier]) -> list[Part]:
    """Returns the parts that may have a test with the text of T in its name."""
    within = {part.name for name in names for part in named(available, name)}
    found = [part for part in available if part.may_match and (not names or part.name in within)]
    if Tier.FULL in tiers:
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
