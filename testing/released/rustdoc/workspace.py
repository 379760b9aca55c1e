"""Resolves each public path of a workspace to its item, also through re-exports from other crates."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

# The version of rustdoc's JSON in Rust 1.100. The rustdoc-types crate documents each version.
FORMAT = 61
TYPES = ("struct", "enum", "trait")
HIDDEN = {"other": "#[doc(hidden)]"}
# Hidden modules that were documented as unstable when they were first released. They count as `internal`.
UNSTABLE_MODULES = {"highwater_cdc::rules::shape"}

Json = Any


def tagged(value: Json) -> tuple[str, Json]:
    """Splits a serialized Rust enum into its variant's name and content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def named_paths(value: Json) -> Iterator[Json]:
    """Yields each reference to a named type or trait, at any depth."""
    if isinstance(value, dict):
        if "id" in value and "path" in value:
            yield value
        yield from named_paths(list(value.values()))
    elif isinstance(value, list):
        for member in value:
            yield from named_paths(member)


@dataclass(frozen=True)
class Item:
    """An item in the crate that defines it. Ids are valid only within one crate."""

    crate: str
    id: int
    name: str
    kind: str
    content: Json = field(compare=False)
    is_exhaustive: bool


class Workspace:
    """The rustdoc output of several crates."""

    def __init__(self, documents: Iterable[Json]) -> None:
        self._crates: dict[str, Json] = {}
        self._definitions: dict[tuple[str, ...], Item] = {}
        for document in documents:
            self._add(document)
        roots = [self.item(name, crate["root"]) for name, crate in self._crates.items()]
        reachable = [export for root in roots for export in self._walk(root.name, root)]

        # Paths are excluded, not items, because an item of an internal module can also have a public path.
        internal = tuple(f"{path}::" for path, item in reachable if self._is_internal_module(path, item))
        self.exports = [(path, item) for path, item in reachable if not f"{path}::".startswith(internal)]
        # Shorter paths come first, so that an item is reported under its usual name.
        self.exports.sort(key=lambda export: (export[0].count("::"), export[0]))
        self.types = {path: item for path, item in self.exports if isinstance(item, Item) and item.kind in TYPES}

        all_types = {item for _, item in reachable if isinstance(item, Item) and item.kind in TYPES}
        self._internal_types = all_types - set(self.types.values())

    def _add(self, document: Json) -> None:
        if document["format_version"] != FORMAT:
            raise ValueError(f"rustdoc wrote JSON format {document['format_version']}, but {__name__} reads {FORMAT}")
        crate = document["index"][str(document["root"])]["name"]
        self._crates[crate] = document
        for item_id, summary in document["paths"].items():
            if summary["crate_id"] == 0 and item_id in document["index"]:
                self._definitions[summary["kind"], *summary["path"]] = self.item(crate, item_id)

    def item(self, crate: str, item_id: int) -> Item:
        """Returns one of a crate's own items."""
        entry = self._crates[crate]["index"][str(item_id)]
        kind, content = tagged(entry["inner"])
        return Item(crate, entry["id"], entry["name"], kind, content, "non_exhaustive" not in entry["attrs"])

    def children(self, parent: Item, ids: Iterable[int | None]) -> list[Item]:
        """Returns the members of an item. A private field of a tuple has no id."""
        return [self.item(parent.crate, item_id) for item_id in ids if item_id is not None]

    def resolve(self, crate: str, item_id: int, written: str) -> Item | str:
        """Returns the item to which a crate refers, or only its path if the workspace does not document it."""
        document = self._crates[crate]
        if document["index"].get(str(item_id), {}).get("crate_id") == 0:
            return self.item(crate, item_id)
        if summary := document["paths"].get(str(item_id)):
            return self._definitions.get((summary["kind"], *summary["path"]), "::".join(summary["path"]))
        return written

    def trait_impls(self) -> Iterator[Item]:
        """Yields the implementations of traits, without the copies of a blanket implementation for each type."""
        for crate, document in self._crates.items():
            for entry in document["index"].values():
                impl = entry["inner"].get("impl")
                if impl and entry["crate_id"] == 0 and impl["trait"] and not impl["blanket_impl"]:
                    yield self.item(crate, entry["id"])

    def is_internal_impl(self, impl: Item) -> bool:
        """Returns whether the trait, the type or one of their arguments is exported only by an internal module."""
        paths = named_paths([impl.content["trait"], impl.content["for"]])
        items = (self.resolve(impl.crate, path["id"], path["path"]) for path in paths)
        return any(self._renamed(item) in self._internal_types for item in items)

    def _is_internal_module(self, path: str, item: Item | str) -> bool:
        if isinstance(item, str) or item.kind != "module":
            return False
        is_named_internal = path.endswith("::internal") or path in UNSTABLE_MODULES
        return is_named_internal and HIDDEN in self._crates[item.crate]["index"][str(item.id)]["attrs"]

    def _walk(self, path: str, item: Item | str, parents: tuple[Item, ...] = ()) -> Iterator[tuple[str, Item | str]]:
        yield path, self._renamed(item)
        if isinstance(item, Item) and item.kind == "module" and item not in parents:
            for name, member in self._members(item):
                yield from self._walk(f"{path}::{name}", member, (*parents, item))

    def _members(self, parent: Item, importers: tuple[Item, ...] = ()) -> list[tuple[str, Item | str]]:
        named: list[tuple[str, Item | str]] = []
        from_globs: list[tuple[str, Item | str]] = []
        for member in self.children(parent, parent.content["variants" if parent.kind == "enum" else "items"]):
            if member.kind != "use":
                named.append((member.name, member))
                continue
            target = self.resolve(member.crate, member.content["id"], member.content["source"])
            if not member.content["is_glob"]:
                named.append((member.content["name"], target))
            elif isinstance(target, str):
                named.append((f"{{{target}::*}}", target))
            elif target not in importers:
                from_globs += self._members(target, (*importers, parent))
        shadowed = {name for name, _ in named}
        return named + [(name, member) for name, member in from_globs if name not in shadowed]

    def _renamed(self, item: Item | str) -> Item | str:
        """Follows an alias such as `type Old<T> = New<T>`, which is only another name for a type."""
        if isinstance(item, str) or item.kind != "type_alias":
            return item
        kind, path = tagged(item.content["type"])
        if kind != "resolved_path":
            return item
        unchanged = [
            {"lifetime": it["name"]} if "lifetime" in it["kind"] else {"type": {"generic": it["name"]}}
            for it in item.content["generics"]["params"]
        ]
        arguments = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        target = self.resolve(item.crate, path["id"], path["path"])
        return self._renamed(target) if arguments == unchanged and isinstance(target, Item) else item
