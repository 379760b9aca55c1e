"""The differences from Kafka Connect's responses, each with its reason. A page in internals/ lists
them: HIGHWATER_WRITE_DOCS=1 python3 -m testing.peers.connect.exceptions writes it."""

import json
import os
import re
import sys
from collections import namedtuple

from testing.support.paths import REPOSITORY

PAGE = os.path.join(REPOSITORY, "internals", "connect-rest-api.md")
BEGIN, END = "<!-- the exceptions: begin -->\n", "<!-- the exceptions: end -->\n"

# `excuses(call, difference)` says whether a difference of a call is this exception's.
Exception_ = namedtuple("Exception_", "name reason excuses")


def named(name, reason):
    """Makes a function the test of an exception."""
    return lambda excuses: ALL.append(Exception_(name, reason, excuses)) or excuses


ALL = []


@named(
    "unreadable-is-400",
    "An unreadable request body gets 400. Kafka Connect returns 500 with the text of a Java exception.",
)
def _(call, difference):
    return call.judge.status == 500 and call.ours.status == 400 and call.is_unreadable


@named(
    "errors-are-json",
    "Every error response is JSON, with that content type. Kafka Connect returns some as HTML, some without a content type and some without a body.",
)
def _(call, difference):
    if difference.kind == "content-type":
        return difference.judge in (None, "text/html") and difference.ours == "application/json"
    html = (call.judge.headers.get("content-type") or "").startswith("text/html")
    return difference.kind == "type" and difference.at == "" and (html or not call.judge.body)


@named(
    "ambiguous-paths",
    "A name may contain an encoded slash, backslash, percent sign or `..`, and a path segment may be empty. Kafka Connect rejects such paths, so it cannot delete a connector with such a name.",
)
def _(call, difference):
    strange = any(part in call.path.lower() for part in ("%2f", "%5c", "%25", "%2e", "//"))
    return strange and call.judge.status == 400 and call.ours.status == 404


@named("long-request-lines", "A request line above 32 KiB gets 431. Kafka Connect returns 414 above 8 KiB.")
def _(call, difference):
    return call.judge.status == 414 and call.ours.status == 431


@named(
    "no-paths-between-workers",
    "The internal routes that Kafka Connect's workers use to exchange tasks do not exist.",
)
def _(call, difference):
    return call.method == "OPTIONS" and call.path.endswith("/tasks") and "POST" in repr(difference.judge)


@named(
    "tasks-at-once",
    "The response that creates a connector lists its tasks, and a connector that is created paused has paused tasks. Kafka Connect responds before tasks exist, and creates none until the connector is resumed.",
)
def _(call, difference):
    made = call.method in ("POST", "PUT") and call.ours.status == 201
    of_tasks = re.match(r"\.tasks\[|\[\{", difference.at)
    return difference.kind == "extra" and of_tasks and (made or call.path.startswith("/connectors/begins-paused"))


@named(
    "names-stay",
    "PATCH, like PUT, rejects a configuration whose `name` differs from the connector's. Kafka Connect accepts it, and the connector then has two names.",
)
def _(call, difference):
    return call.method == "PATCH" and call.path.endswith("/config") and call.body == '{"name": "market"}' and call.ours.status == 400


@named(
    "first-offset",
    "A sink's consumer group has an offset as soon as the task starts reading, even if the first record fails. Kafka Connect stores one only after a record has been processed.",
)
def _(call, difference):
    return difference.kind == "extra" and call.path.endswith("/store/offsets") and re.search(r"'kafka_offset': 0\}", repr(difference.ours))


@named(
    "offsets-of-what-exists",
    "Setting a sink's offset for a missing topic or partition gets 400 and changes nothing. Removing such an offset succeeds. Kafka Connect returns 500 for both, after storing the request's other offsets.",
)
def _(call, difference):
    wanted = 200 if '"offset": null' in (call.body or "") else 400
    is_edit = call.method == "PATCH" and call.path.endswith("/store/offsets")
    return is_edit and (call.judge.status, call.ours.status) == (500, wanted)


@named("control-characters", "Error messages omit control characters, which a terminal would interpret.")
def _(call, difference):
    return difference.kind == "names" and all(re.search(r"[\x00-\x1f]", name) for name in difference.ours)


# Classes that ours has beside Kafka Connect's.
MORE_PLUGINS = re.compile(r"io\.highwater\.|io\.debezium\.|io\.confluent\.connect\.|io\.apicurio\.")


@named("more-plugins", "The list of plugins also has Highwater's own connectors and those of other products.")
def _(call, difference):
    return difference.kind == "extra" and call.path.startswith("/connector-plugins") and MORE_PLUGINS.search(difference.at)


def is_of_definitions(call):
    """Whether a call is answered with definitions of keys."""
    return call.path.startswith("/connector-plugins/") and "/config" in call.path


@named(
    "more-keys",
    "A plugin's definition lists every accepted key, including producer, consumer and topic creation keys and Highwater's own. Kafka Connect does not list these.",
)
def _(call, difference):
    key = re.match(r"(?:\.configs)?\[([\w.]+)", difference.at)
    ours = ("consumer.override.", "producer.override.", "topic.creation.", "trail.", "offset.flush.", "task.shutdown.", "line.max.",
            "field.syntax.", "begin", "recovery.")  # fmt: skip
    return difference.kind == "extra" and is_of_definitions(call) and key and key[1].startswith(ours)


@named(
    "no-standard-streams",
    "The file connectors require `file`. Without it, Kafka Connect uses the worker's standard input or output.",
)
def _(call, difference):
    of_file = "[file" in difference.at and ("required" in difference.at or "errors" in difference.at)
    without = call.body is None or '"file"' not in call.body
    return is_of_definitions(call) and (of_file or (difference.at == ".error_count" and without))


@named(
    "retries-by-default",
    "`errors.retry.timeout` defaults to -1, so temporary errors are retried indefinitely with a growing delay. Kafka Connect's default of 0 stops the task at the first one.",
)
def _(call, difference):
    key = "[errors.retry.timeout" in difference.at
    return is_of_definitions(call) and key and difference.judge == "0" and difference.ours == "-1"


@named(
    "replicas-of-the-cluster",
    "`errors.deadletterqueue.topic.replication.factor` defaults to the cluster's replication factor. Kafka Connect's default of 3 fails on a cluster of one node.",
)
def _(call, difference):
    key = "[errors.deadletterqueue.topic.replication.factor" in difference.at
    return is_of_definitions(call) and key and difference.judge == "3" and difference.ours == "-1"


def given(call, key):
    """What a configuration that is validated has for a key; empty where it has none."""
    is_text = call.path.endswith("/validate") and call.body
    return (json.loads(call.body).get(key) or "") if is_text else ""


@named(
    "keys-of-another-version",
    "An unavailable `connector.plugin.version` is an error on that key and on the class. Kafka Connect also omits the connector's and converters' keys from its response.",
)
def _(call, difference):
    return bool(given(call, "connector.plugin.version"))


@named("empty-is-absent", "An empty `key.converter` or `value.converter` selects the worker's default. Kafka Connect looks for a class with an empty name.")
def _(call, difference):
    at = re.match(r"\.configs\[(\w+\.converter)\]\.value\.errors|\.error_count", difference.at)
    empty = call.body and re.search(r'"(key|value)\.converter": ""', call.body)
    return call.path.endswith("/validate") and empty and at


@named(
    "short-names",
    "Transforms and predicates can be named by their short class name. A class that lacks its `$Key` or `$Value` suffix is reported as unknown; Kafka Connect reports it as abstract.",
)
def _(call, difference):
    kind = given(call, "transforms.a.type")
    short = kind == "HoistField$Value"
    return (short and (".configs[transforms.a." in difference.at or difference.at == ".error_count")) or (
        kind.endswith(".HoistField") and difference.at == ".configs[transforms.a.type].value.value"
    )


@named(
    "chains-are-checked",
    "Validation rejects a transform that names an undefined predicate, and reports `negate` without a predicate on that key. Kafka Connect finds the first when the task starts, and reports the second on the class.",
)
def _(call, difference):
    predicate = given(call, "transforms.a.predicate") == "q" and (
        difference.at == ".error_count" or ".configs[transforms.a.predicate].value.errors" in difference.at
    )
    alone = given(call, "transforms.a.negate") == "true" and not given(call, "transforms.a.predicate")
    return predicate or (alone and re.search(r"transforms\.a\.(negate|type)\]\.value\.errors", difference.at))


@named(
    "topic-creation-is-checked",
    "Validation checks the `topic.creation.` keys. Kafka Connect finds their errors when the task starts or creates a topic.",
)
def _(call, difference):
    return call.path.endswith("/validate") and '"topic.creation.' in (call.body or "") and difference.at == ".error_count"


# How keys begin that are settings of Kafka's clients.
OF_CLIENTS = ("producer.override.", "consumer.override.", "admin.override.")


@named(
    "client-overrides",
    "A client override that is unknown or points to another cluster is an error. One without effect is described as a string without a default, and possible credentials are masked. Kafka Connect accepts every override and shows its client's definition.",
)
def _(call, difference):
    has = call.path.endswith("/validate") and call.body and any(key.startswith(OF_CLIENTS) for key in json.loads(call.body))
    key = re.match(r"\.configs\[([\w.]+)", difference.at)
    refused = difference.at == ".error_count" and difference.ours == difference.judge + 1
    return has and (refused or (key and key[1].startswith(OF_CLIENTS)))


# Keys that nobody knows: of a connector, and of its converters, transforms and predicates.
UNKNOWN = (
    "tabel.include.list",
    "value.converter.schemas.enabl",
    "key.converter.foo",
    "transforms.a.fild",
    "transforms.b.type",
    "predicates.p.patern",
    "predicates.q.type",
)


@named("unknown-keys", "An [unknown key](../docs/reference/connect-compatibility.md#unknown-configuration-keys) is an error. Kafka Connect ignores it.")
def _(call, difference):
    keys = [key for key in UNKNOWN if given(call, key)]
    return bool(keys) and (difference.at == ".error_count" or difference.at.startswith(tuple(f".configs[{key}]" for key in keys)))


@named(
    "unknown-fields",
    "An offset with a field that the connector does not read gets 400 and changes nothing. Kafka Connect stores the field for its file source, and ignores it for a sink.",
)
def _(call, difference):
    is_edit = call.method == "PATCH" and call.path.endswith("/offsets")
    return is_edit and '"astray"' in (call.body or "") and (call.judge.status, call.ours.status) == (200, 400)


@named(
    "loggers-that-are",
    "Setting the level of an impossible logger name, such as a Java class, changes nothing and returns an empty list. Kafka Connect creates a logger for any name.",
)
def _(call, difference):
    return call.method == "PUT" and call.path == "/admin/loggers/nowhere.x" and difference.kind == "missing"


@named(
    "topic-names-are-checked",
    "Validation rejects an invalid name of a source, sink or dead-letter topic. Kafka Connect fails when the task runs.",
)
def _(call, difference):
    names = [given(call, key) for key in ("topic", "topics", "errors.deadletterqueue.topic.name")]
    of_name = difference.at == ".error_count" or re.match(r"\.configs\[(topic|topics|errors\.deadletterqueue\.topic\.name)\]", difference.at)
    return any("/" in name for name in names) and of_name


def page_with(listed):
    """The page as it is, and as it should be."""
    with open(PAGE, encoding="utf-8") as file:
        page = file.read()
    before, after = page.split(BEGIN)[0], page.split(END)[1]
    rows = "".join(f"| `{each.name}` | {each.reason} |\n" for each in listed)
    return page, f"{before}{BEGIN}| Name | Difference |\n|---|---|\n{rows}{END}{after}"


def main():
    """Holds the page against the list; writes it when asked to."""
    page, right = page_with(ALL)
    if page == right:
        return 0
    if os.environ.get("HIGHWATER_WRITE_DOCS"):
        with open(PAGE, "w", encoding="utf-8") as file:
            file.write(right)
        return 0
    print(f"{PAGE} does not list the exceptions as they are")
    return 1


if __name__ == "__main__":
    sys.exit(main())
