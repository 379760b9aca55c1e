"""Checks that the commands, flags, routes, metrics, settings and error codes of a release still exist.

Additions are allowed. With --record, the reference pages under docs/ supply what the binary cannot list.
"""

# suite: part=released/interfaces system

import json
import re
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import HERE, Highwater, Json, main, read_json, temporary_server, write_json
from testing.support.waiting import wait_until

REFERENCE = HERE.parents[1] / "docs" / "reference"
METHODS = ("GET", "PUT", "POST", "PATCH", "DELETE")
# Routes that /openapi.json may not describe.
OTHER_ROUTES = {
    "/openapi.json": "GET",
    "/metrics": "GET",
    "/health": "GET",
    "/highwater/v1/health/live": "GET",
    "/highwater/v1/health/ready": "GET",
    "/highwater/v1/doctor": "GET",
    "/highwater/v1/backup": "GET POST",
    "/highwater/v1/restore": "GET POST",
    "/highwater/v1/streams": "GET",
    "/highwater/v1/streams/{name}": "GET",
    "/highwater/v1/streams/{name}/retention": "GET",
    "/highwater/v1/connectors/{name}/history": "GET",
    "/highwater/v1/connectors/{name}/offsets/apply": "POST",
    "/highwater/v1/connectors/{name}/offsets/plan": "POST",
    "/highwater/v1/connectors/{name}/overview": "GET",
    "/highwater/v1/connectors/{name}/snapshots": "GET POST",
    "/highwater/v1/connectors/{name}/tables": "GET",
    "/highwater/v1/kafka": "GET",
    "/highwater/v1/overview": "GET",
    "/highwater/v1/ticket": "POST",
    "/highwater/v1/topics": "GET",
    "/highwater/v1/topics/{name}/records": "GET",
    "/console/": "GET",
    "/services/v2/stream": "GET",
    "/services/v2/stream/{name}": "GET POST PATCH DELETE",
    "/services/v2/stream/{name}/yaml": "GET PATCH",
    "/connectors/{name}/reports/{report}": "GET",
    "/connectors/{name}/orders/{order}": "POST",
}
# Metrics that appear only after a particular event or a delay.
OCCASIONAL_METRICS = re.compile("_lag_|retention_used|kafka_errors|stream_closes")

# The releases share most of their codes, and each question starts the binary.
_explained: dict[str, bool] = {}


def commands(server: Highwater, *path: str) -> dict[str, list[str]]:
    """Lists a command and its subcommands, each with its flags, environment variables and choices."""
    text = server.cli(*path, "--help") + "\n"
    words = {flag for flags in re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", text, re.M) for flag in flags if flag}
    words |= set(re.findall(r"\[alias(?:es)?: (--[\w-]+)", text))
    words |= {f"env {name}" for name in re.findall(r"\[env: (\w+)", text)}
    words |= {f"value {name}" for name in re.findall(r"^ +- ([\w-]+):", text, re.M)}
    found = {" ".join(("highwater", *path)): sorted(words)}
    section = re.search(r"^Commands:\n((?:  .*\n)+)", text, re.M)
    for name in re.findall(r"^  (\S+)", section[1] if section else "", re.M):
        if name != "help":
            found |= commands(server, *path, name)
    return found


def explains(server: Highwater, code: str) -> bool:
    """Returns whether the binary knows an error code."""
    if code not in _explained:
        _explained[code] = server.try_cli("explain", code)[0] == 0
    return _explained[code]


def has_route(server: Highwater, route: str) -> bool:
    """Requests an object that does not exist, and tells that error from an unknown path or method."""
    method, template = route.split()
    path = re.sub(r"\{[^}]*\}", lambda name: "0" if "task" in name[0].lower() else "absent", template)
    status, body = server.request(method, path, {} if method in ("POST", "PUT", "PATCH") else None)
    if status == 404:
        return bool(body) and "path_unknown" not in body.lower()
    return status != 405


def routes(server: Highwater, candidates: list[str]) -> list[str]:
    """Returns the routes that exist among the candidates and those of the OpenAPI document."""
    for absent in ("GET /no/such/path", "GET /services/v2/stream/{name}/nothing", "DELETE /connectors"):
        assert not has_route(server, absent), f"{absent} is mistaken for a route"
    paths = server.rest("GET", "/openapi.json")["paths"]
    described = {f"{method} {path}" for path in paths for method in METHODS if method.lower() in paths[path]}
    return sorted(route for route in described.union(candidates) if has_route(server, route))


def accepts_server_key(server: Highwater, key: str, value: object) -> bool:
    """Returns whether the setting is valid with the embedded log or with an external cluster."""
    config = server.folder / "one-key.toml"
    config.write_text(f"{key} = {json.dumps(value)}\n")
    command = ["server", "--config", str(config), "--check", "--http-listen", server.http]
    return any(server.try_cli(*command, flag, server.kafka)[0] == 0 for flag in ("--kafka-listen", "--kafka"))


def accepts_topic_key(server: Highwater, key: str, value: str) -> bool:
    """Returns whether the topic setting is known. Some known settings are reserved for administrators."""
    code, output = server.try_cli("topic", "set", "empty", f"{key}={value}")
    return code == 0 or "AUTHORIZATION_FAILED" in output or "administrator" in output


def plugin_keys(server: Highwater) -> dict[str, list[str]]:
    """Lists the settings of each connector, converter and transform."""
    classes = [plugin["class"] for plugin in server.rest("GET", "/connector-plugins?connectorsOnly=false")]
    definitions = {name: server.rest("GET", f"/connector-plugins/{name}/config") for name in classes}
    return {name: sorted(key["name"] for key in keys) for name, keys in definitions.items()}


def common_connector_keys(server: Highwater) -> list[str]:
    """Lists the settings that the worker adds to sources and sinks."""
    names = set()
    for plugin in ("FileStreamSource", "FileStreamSink"):
        result = server.rest("PUT", f"/connector-plugins/{plugin}/config/validate", {"connector.class": plugin})
        names |= {config["definition"]["name"] for config in result["configs"] if config["definition"]}
    return sorted(names)


def metrics(server: Highwater) -> Json:
    """Returns the type and the label names of each metric that the server reports now."""
    text = server.request("GET", "/metrics")[1]
    found = {}
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M):
        samples = " ".join(re.findall(rf"^{name}(?:_count)?\{{(.*)\}}", text, re.M))
        found[name] = {"kind": kind, "labels": sorted(set(re.findall(r'(\w+)="', samples)))}
    return found


def leaves(value: object, path: str = "") -> list[str]:
    """Lists the dotted paths of all leaves of a JSON object."""
    if isinstance(value, dict) and value:
        return [leaf for key, member in value.items() for leaf in leaves(member, f"{path}.{key}".lstrip("."))]
    return [path]


def start_with_activity(server: Highwater) -> None:
    """Starts the server and runs a source, a sink and a stream, so that their metrics are reported."""
    files = server.folder / "files"
    files.mkdir()
    (files / "in").write_text("line\n")
    server.start(f'worker.allowed_paths = ["{files}"]')
    server.cli("topic", "create", "lines")
    server.cli("topic", "create", "empty")
    server.create_connector("in", {"connector.class": "FileStreamSource", "file": f"{files}/in", "topic": "lines"})
    server.create_connector("out", {"connector.class": "FileStreamSink", "file": f"{files}/out", "topics": "lines"})
    server.create_stream("s", {"source": {"topic": "empty"}})
    server.read_stream("s")
    wait_until("both connectors have stored an offset", lambda: server.offsets("in") and server.offsets("out"))


def inspect(candidates: Json) -> Json:
    """Returns everything that the binary lists by itself, and those of the candidates that it supports."""
    with temporary_server() as server:
        start_with_activity(server)
        reported, program = metrics(server), server.binary.read_bytes()
        # Metrics of TLS, users and other sources need a larger setup, so only their names are looked up in the binary.
        named = {name for name in candidates["metrics named"] if name in reported or name.encode() in program}
        server_keys, topic_keys = candidates["server keys"].items(), candidates["topic keys"].items()
        return {
            "commands": commands(server),
            "error codes": sorted(code for code in candidates["error codes"] if explains(server, code)),
            "keys of every source and sink": common_connector_keys(server),
            "metrics named": sorted(named.union(reported)),
            "metrics shown": {name: each for name, each in reported.items() if not OCCASIONAL_METRICS.search(name)},
            "plugin keys": plugin_keys(server),
            "routes": routes(server, candidates["routes"]),
            "server keys": {key: value for key, value in server_keys if accepts_server_key(server, key, value)},
            "stream attributes": sorted(leaves(server.rest("GET", "/services/v2/stream/s")["response"])),
            "topic keys": {key: value for key, value in topic_keys if accepts_topic_key(server, key, value)},
        }


def reference_table(page: str, name: str) -> list[list[str]]:
    """Returns the cells of a generated table in the reference."""
    section = (REFERENCE / page).read_text(encoding="utf-8").split(f"<!-- begin {name} -->")[1].split("<!-- end")[0]
    rows = [row for row in section.splitlines() if row.startswith("| `")]
    return [[cell.strip(" `") for cell in row.strip("|").split(" | ")] for row in rows]


def typed_default(values: str, default: str) -> object:
    """Converts a documented default to its TOML type. `values` is the column that describes the type."""
    default = "" if default == "empty" else default
    if values.startswith("list"):
        return default.split(",") if default else []
    return json.loads(default) if re.match(r"true`|-?\d", values) else default


def documented() -> Json:
    """Collects the candidates from the reference."""
    server_keys = reference_table("configuration.md", "server keys")
    topic_keys = reference_table("configuration.md", "topic keys")
    spelled_out = {"empty": "", "no bound": str(2**63 - 1)}
    return {
        "routes": [f"{method} {path}" for path, methods in OTHER_ROUTES.items() for method in methods.split()],
        "metrics named": [name for name, *_ in reference_table("metrics.md", "metrics")],
        "server keys": {key: typed_default(values, default) for key, values, default, *_ in server_keys},
        "topic keys": {key: spelled_out.get(default, default) for key, default, *_ in topic_keys},
        "error codes": [page.stem for page in REFERENCE.glob("errors/*.md")],
    }


def missing(expected: object, actual: object, path: str = "") -> Iterator[str]:
    """Describes the members and list items of `expected` that `actual` lacks."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key, value in expected.items():
            if key in actual:
                yield from missing(value, actual[key], f"{path}{key}: ")
            else:
                yield f"{path}{key} is missing"
    elif isinstance(expected, list) and isinstance(actual, list):
        yield from (f"{path}{item} is missing" for item in expected if item not in actual)
    elif expected != actual:
        yield f"{path}expected {expected}, found {actual}"


def check(release: Path) -> Iterator[str]:
    """Compares the binary with the recorded list."""
    expected = read_json(release / "surface.json")
    return missing(expected, inspect(expected))


def record(release: Path) -> None:
    """Writes the list, and prints what the reference documents but the binary lacks."""
    candidates = documented()
    found = inspect(candidates)
    for problem in missing(candidates, found):
        print(f"not recorded: {problem}")
    write_json(release / "surface.json", found)


if __name__ == "__main__":
    main("surface.json", check, record)
