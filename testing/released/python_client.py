"""Checks that the public classes, attributes and signatures of a release's Python client still exist.

Additions are allowed, including new parameters that have a default and do not move a positional parameter.
The Rust client is checked by crates/client/tests/client/released.rs.
"""

# suite: part=released/clients system

import dis
import importlib
import inspect
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Protocol

from testing.e2e.libraries.programs import LIBRARY, PACKAGES
from testing.released.harness import Json, main, read_json, write_json
from testing.support.packages import python_with
from testing.support.paths import REPOSITORY

PACKAGE = "highwater_client"
PUBLIC_MODULES = [PACKAGE, f"{PACKAGE}.exact_json", f"{PACKAGE}.postgres"]
SPECIAL_METHODS = {"__iter__", "__str__", "__enter__", "__exit__"}


def signature(function: Callable[..., object]) -> Json:
    """Describes how a function can be called."""
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    optional = [each for each in parameters if each.default is not each.empty]
    # The repr of any other default would change when its class gains a field.
    literal = [each for each in optional if isinstance(each.default, str | float | int | None)]
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    return {
        "positional": [each.name for each in parameters if each.kind <= each.VAR_POSITIONAL],
        "keywords": [each.name for each in parameters if each.kind not in (each.POSITIONAL_ONLY, each.VAR_POSITIONAL)],
        "required": [each.name for each in parameters if each not in optional and each.kind not in variadic],
        "defaults": {each.name: each.default for each in literal},
    }


def attribute_names(cls: type) -> set[str]:
    """Lists the members, annotated fields and attributes set by __init__, including those of the library's bases."""
    names: set[str] = set()
    for base in cls.__mro__:
        if base.__module__.startswith(PACKAGE):
            names |= vars(base).keys() | inspect.get_annotations(base).keys()
            if inspect.isfunction(constructor := vars(base).get("__init__")):
                names |= {each.argval for each in dis.get_instructions(constructor) if each.opname == "STORE_ATTR"}
    return {name for name in names if not name.startswith("_") or name in SPECIAL_METHODS}


def describe(name: str, item: object) -> Iterator[tuple[str, Json]]:
    """Describes a public item and, for a class, its members."""
    if inspect.isclass(item):
        bases = [base.__name__ for base in item.__mro__[1:] if base.__module__.startswith((PACKAGE, "builtins"))]
        # A protocol has no constructor of its own.
        yield name, {"kind": "class", "bases": bases} | ({} if Protocol in item.__bases__ else signature(item))
        for member in sorted(attribute_names(item)):
            yield from describe(f"{name}.{member}", getattr(item, member, None))
    elif inspect.isfunction(item) or inspect.ismethod(item):
        kind = "class method" if inspect.ismethod(item) else "function"
        yield name, {"kind": f"async {kind}" if inspect.iscoroutinefunction(item) else kind} | signature(item)
    else:
        yield name, {"kind": "attribute"}


def public_items() -> Json:
    """Describes the public modules: their __all__, or else the public names that they define."""
    items: Json = {}
    for module in map(importlib.import_module, PUBLIC_MODULES):
        own = [name for name, item in vars(module).items() if getattr(item, "__module__", "") == module.__name__]
        for name in getattr(module, "__all__", [name for name in own if not name.startswith("_")]):
            items.update(describe(f"{module.__name__}.{name}", getattr(module, name)))
    return items


def breaks(old: Json, new: Json) -> Iterator[str]:
    """Describes the changes to an item that can break a program written for the release."""
    if old["kind"] != new["kind"]:
        yield f"changed from {old['kind']} to {new['kind']}"
        return
    yield from (f"no longer derives from {base}" for base in old.get("bases", []) if base not in new["bases"])
    if "positional" not in old:
        return
    if new["positional"][: len(old["positional"])] != old["positional"]:
        yield f"positional parameters changed from {old['positional']} to {new['positional']}"
    yield from (f"keyword {name} is missing" for name in old["keywords"] if name not in new["keywords"])
    yield from (f"parameter {name} is now required" for name in new["required"] if name not in old["required"])
    for name, default in old["defaults"].items():
        if (name, default) not in new["defaults"].items():
            yield f"the default of {name} is no longer {default!r}"


def check(release: Path) -> Iterator[str]:
    """Compares the library with the recorded items."""
    current = public_items()
    for name, old in read_json(release / "python_client.json").items():
        problems = breaks(old, current[name]) if name in current else ["is missing"]
        yield from (f"{name}: {problem}" for problem in problems)


def record(release: Path) -> None:
    """Writes the items of the library in this work tree."""
    write_json(release / "python_client.json", public_items())


def enter_environment() -> None:
    """Restarts this script in the virtual environment of the library's tests, which has its dependencies."""
    python = python_with(PACKAGES)
    if not Path(python).parents[1].samefile(sys.prefix):
        os.execve(python, [python, *sys.argv], os.environ | {"PYTHONPATH": f"{LIBRARY}:{REPOSITORY}"})


if __name__ == "__main__":
    enter_environment()
    main("python_client.json", check, record)
