"""The house rules that a compiler does not know: which crate may use which, how long files and
functions may be, what files may not be called. Prints what breaks one, and the measures."""

# suite: part=house

import re
import statistics
import sys
import tomllib
from pathlib import Path

from testing.lint.house import comments
from testing.lint.house import folders
from testing.lint.house import layers
from testing.lint.house import message_searches
from testing.lint.house import planner
from testing.lint.house import remedy_texts
from testing.lint.house.rust_source import functions
from testing.support.paths import REPOSITORY

CRATES = REPOSITORY / "crates"

SYSTEMS = {"oracle", "postgres", "mysql", "sqlserver", "servicenow"}
# Arrows point down only: a crate may use those named here (ARCHITECTURE.md, "Crates").
KEYED_STORES = {"meilisearch", "opensearch", "redis-sink"}
MAY_USE = {
    "protocol": set(),
    "net": set(),
    "access": set(),
    "api": set(),
    "client": set(),
    "config": set(),
    "connect-data": {"config", "net"},
    "advice-macro": set(),
    "connector": {"advice-macro", "config", "connect-data", "protocol"},
    "transforms": {"config", "connect-data"},
    "cdc": {"connector", "connect-data"},
    "storage": {"protocol"},
    "kafka-client": {"config", "net", "protocol"},
    "coordinator": {"storage", "net", "protocol"},
    "broker": {"access", "coordinator", "storage", "net", "protocol"},
    "worker": {"access", "api", "cdc", "connector", "connect-data", "kafka-client", "net", "transforms"},
    "streams": {"access", "api", "cdc", "connector", "kafka-client", "net"},
    "pipeline-traits": {"api", "cdc", "connector", "database", "sink-task", "kafka-client", "verify"},
    "pipeline": {"api", "cdc", "connector", "pipeline-traits", "database", "http-sink", "verify"},
    "reports": {"access", "api", "broker", "cdc", "connector", "pipeline-traits", "kafka-client", "storage", "streams", "verify", "worker"},
    "console": {"access", "api", "cdc", "connector", "pipeline-traits", "pipeline", "worker"},
    "file": {"connector"},
    "oracle-driver": {"connector", "oracle"},
    "database": {"connector", "net"},
    "sink-task": {"cdc", "connector"},
    "sql-sink": {"cdc", "connector", "pipeline-traits", "connect-data", "database", "sink-task", "verify"},
    "event-sink": {"cdc", "connector", "connect-data", "sink-task", "net"},
    "http-sink": {"cdc", "connector", "event-sink", "net"},
    "iceberg": {"cdc", "connector", "pipeline-traits", "connect-data", "database", "sink-task", "net", "verify"},
    "kafka-sink": {"cdc", "connector", "pipeline-traits", "connect-data", "database", "sink-task", "kafka-client", "verify"},
    "documents": {"cdc", "connector", "pipeline-traits", "sink-task", "http-sink", "kafka-client", "keyed-sink", "verify"},
    **{store: {"cdc", "connector", "pipeline-traits", "sink-task", "net", "keyed-sink"} for store in KEYED_STORES},
    "keyed-sink": {"cdc", "connector", "pipeline-traits", "sink-task", "net", "verify"},
    "verify": {"cdc", "connector", "database"},
    **{system: {"cdc", "connector", "database", "net"} for system in SYSTEMS},
}
TOP = "highwater"
# What a crate's tests alone may use besides: the embedded log stands in for a cluster, and a test for one
# that answers as it says; a simulated database stands in for Oracle, a simulated instance for ServiceNow.
TESTS_MAY_USE = {"broker", "conformance", "storage", "oracle-double", "oracle-driver", "oracle-sim", "protocol", "servicenow-sim", "sink-conformance", "test-broker", "testkit", "workspace-hack"}
# The plans of sources are tested with the real syntaxes of their URLs.
TESTS_MAY_ALSO_USE = {"pipeline": SYSTEMS}

LONGEST_FILE = 900
MEDIAN_FILE = 150
LONGEST_FUNCTION = 120
MEDIAN_FUNCTION = 9
# Names that say nothing about what is inside.
EMPTY_NAMES = {"util", "utils", "common", "types", "helper", "helpers", "manager", "misc"}
REASONLESS = re.compile(r"#!?\[(allow|expect)\((?!.*reason\s*=)[^)]*\)\]")
UNSEEDED = re.compile(r"proptest! *[{(](?!\s*#!\[proptest_config\(highwater_testkit::config\()")


def graph(crates, top=TOP):
    """Edges that point up or aside. `crates` maps a name to (dependencies, dependencies of tests)."""
    for name, (used, used_by_tests) in sorted(crates.items()):
        if name == top:
            continue
        if name not in MAY_USE:
            yield f"crate {name}: has no place in the graph of testing/lint/house/house.py yet"
            continue
        for other in sorted(used - MAY_USE[name]):
            yield f"crate {name} uses {other}: only {sorted(MAY_USE[name])} are below it"
        for other in sorted(used_by_tests - MAY_USE[name] - TESTS_MAY_USE - TESTS_MAY_ALSO_USE.get(name, set())):
            yield f"the tests of crate {name} use {other}: they may use {sorted(TESTS_MAY_USE)} besides"


def members():
    """Each crate with those of ours that it and its tests use."""
    return {path.parent.name: edges(tomllib.loads(path.read_text())) for path in CRATES.rglob("Cargo.toml")}


def edges(manifest):
    """The crates of ours in a manifest: (dependencies, dependencies of tests)."""
    sections = "dependencies", "dev-dependencies"
    return tuple({ours(name) for name in manifest.get(section, {}) if ours(name)} for section in sections)


def ours(package):
    """The crate's folder, for a package of this workspace."""
    return package.removeprefix("highwater-") if package.startswith("highwater-") else None


def measure(name, sizes, median, longest):
    """What is too long: `sizes` maps a place to its lines. Prints the measure."""
    middle = statistics.median(sizes.values())
    place = max(sizes, key=sizes.get)
    print(f"{name}: {len(sizes)}, median {middle:g} lines, longest {sizes[place]} ({place})")
    if middle > median:
        yield f"{name}: the median is {middle:g} lines, at most {median} are wanted"
    for place, lines in sorted(sizes.items()):
        if lines > longest:
            yield f"{place}: {lines} lines, at most {longest} are wanted"


def source_files():
    """Rust files of the crates and of what stands beside them, by their path in the repository."""
    for folder in (CRATES, REPOSITORY / "testing"):
        for path in sorted(folder.rglob("*.rs")):
            yield str(path.relative_to(REPOSITORY)), path.read_text()


def names(paths):
    """Files that are named after nothing."""
    for path in paths:
        if Path(path).stem in EMPTY_NAMES:
            yield f"{path}: the name does not say what is inside"


def allowances(path, text):
    """Lints that are switched off without a reason."""
    for number, line in enumerate(text.splitlines(), start=1):
        if REASONLESS.search(line):
            yield f"{path}:{number}: allow or expect without a reason"


def unseeded(path, text):
    """Properties that would draw new cases in every run."""
    for found in UNSEEDED.finditer(text):
        yield f"{path}:{text.count(chr(10), 0, found.start()) + 1}: proptest! without highwater_testkit::config"


def findings():
    """Everything that breaks a rule."""
    sources = dict(source_files())
    yield from graph(members())
    yield from names(sources)
    yield from folders.findings(sources)
    yield from layers.findings(sources)
    yield from planner.findings(sources)
    yield from comments.findings(sources)
    templates = {str(it.relative_to(REPOSITORY)): it.read_text() for it in CRATES.rglob("templates/**/*.html")}
    yield from message_searches.findings(sources | templates, message_searches.listed())
    yield from remedy_texts.findings(sources, remedy_texts.listed())
    yield from measure("files", {p: len(t.splitlines()) for p, t in sources.items()}, MEDIAN_FILE, LONGEST_FILE)
    found = {f"{p}:{f.first} {f.name}": f.lines for p, t in sources.items() for f in functions(t)}
    yield from measure("functions", found, MEDIAN_FUNCTION, LONGEST_FUNCTION)
    for path, text in sources.items():
        yield from allowances(path, text)
        yield from unseeded(path, text)


def main():
    """Prints the findings; 1 when there are any."""
    found = list(findings())
    for finding in found:
        print(f"house: {finding}", file=sys.stderr)
    sys.exit(1 if found else 0)


if __name__ == "__main__":
    main()
