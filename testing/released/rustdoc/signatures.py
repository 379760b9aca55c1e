"""Writes types and signatures as text that does not depend on imports, aliases or the names of arguments."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from testing.released.rustdoc.workspace import Item, Json, Workspace, tagged


def angled(parts: Iterable[str]) -> str:
    """Returns `<A, B>`, or nothing for an empty list."""
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Printer:
    """Writes the types that one crate mentions."""

    workspace: Workspace
    names: Mapping[Item, str]
    crate: str
    # The values of `Self`, and of the parameters of an alias that is being expanded.
    bindings: Mapping[str, str] = field(default_factory=dict)

    def type(self, value: Json) -> str:
        """Writes a type. An absent return type is `()`."""
        kind, it = tagged(value or {"tuple": []})
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return self._bound_name(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime = self._bound_name(it["lifetime"] or "'_")
                reference = "&" if lifetime == "'_" else f"&{lifetime} "
                return f"{reference}{'mut ' if it['is_mutable'] else ''}{self.type(it['type'])}"
            case "raw_pointer":
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.type(it['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = sorted(self.path(each["trait"]) for each in it["traits"])
                return "dyn " + " + ".join(traits + ([self._bound_name(it["lifetime"])] if it["lifetime"] else []))
            case "function_pointer":
                return self.function(it)
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}{self._arguments(it['args'])}"
        raise ValueError(f"rustdoc wrote an unknown kind of type: {kind}")

    def path(self, path: Json) -> str:
        """Writes a named type or trait with its arguments."""
        target = self.workspace.resolve(self.crate, path["id"], path["path"])
        # The standard library's alias of `!`, which rustdoc writes as `never`.
        if target == "core::convert::Infallible":
            return "never"
        if isinstance(target, str):
            return target + self._arguments(path["args"])
        if target.kind == "type_alias":
            return self._expand(target, path["args"])
        return self.names.get(target, target.name) + self._arguments(path["args"])

    def function(self, function: Json) -> str:
        """Writes the signature of a function, without its generic parameters."""
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if function["header"][f"is_{word}"])
        inputs = (("self: " if name == "self" else "") + self.type(it) for name, it in function["sig"]["inputs"])
        return f"{qualifiers}fn({', '.join(inputs)}) -> {self.type(function['sig']['output'])}"

    def bounds(self, bounds: Json) -> str:
        """Writes `A + B`."""
        return " + ".join(sorted(map(self._bound, bounds)))

    def generics(self, generics: Json) -> str:
        """Writes generic parameters, with all their bounds in a `where` clause."""
        parameters, conditions = [], []
        for parameter in generics["params"]:
            name = parameter["name"]
            kind, it = tagged(parameter["kind"])
            if kind == "lifetime":
                parameters.append(name)
                conditions += [f"{name}: {other}" for other in it["outlives"]]
            elif kind == "const":
                parameters.append(f"const {name}: {self.type(it['type'])} = {it['default'] or '_'}")
            # A synthetic parameter repeats an `impl Trait` argument.
            elif not it["is_synthetic"]:
                parameters.append(f"{name} = {self.type(it['default'])}" if it["default"] else name)
                conditions += [f"{name}: {self._bound(bound)}" for bound in it["bounds"]]
        for kind, it in map(tagged, generics["where_predicates"]):
            if kind == "lifetime_predicate":
                conditions += [f"{it['lifetime']}: {other}" for other in it["outlives"]]
            else:
                conditions += [f"{self.type(it['type'])}: {self._bound(bound)}" for bound in it["bounds"]]
        return angled(parameters) + (f" where {', '.join(sorted(conditions))}" if conditions else "")

    def _bound_name(self, name: str) -> str:
        return self.bindings.get(name, name)

    def _bound(self, bound: Json) -> str:
        kind, it = tagged(bound)
        if kind == "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])
        if kind == "use":
            return f"use<{', '.join(tagged(captured)[1] for captured in it)}>"
        return self._bound_name(it)

    def _argument(self, argument: Json) -> str:
        kind, it = tagged(argument)
        if kind == "type":
            return self.type(it)
        return self._bound_name(it if kind == "lifetime" else it["expr"])

    def _arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        kind, it = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, it['inputs']))}) -> {self.type(it['output'])}"
        return angled([*map(self._argument, it["args"]), *map(self._constraint, it["constraints"])])

    def _constraint(self, constraint: Json) -> str:
        kind, it = tagged(constraint["binding"])
        value = f" = {self._argument(it)}" if kind == "equality" else f": {self.bounds(it)}"
        return f"{constraint['name']}{value}"

    def _expand(self, alias: Item, arguments: Json) -> str:
        given = arguments["angle_bracketed"]["args"] if arguments else []
        bindings: dict[str, str] = {}
        inside = replace(self, crate=alias.crate, bindings=bindings)
        for index, parameter in enumerate(alias.content["generics"]["params"]):
            if index < len(given):
                bindings[parameter["name"]] = self._argument(given[index])
            elif "type" in parameter["kind"]:
                bindings[parameter["name"]] = inside.type(parameter["kind"]["type"]["default"])
        return inside.type(alias.content["type"])
