"""The definition of a case: a connector configuration and the SQL that both connectors capture."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

JSON = "org.apache.kafka.connect.json.JsonConverter"
# Without these keys a connector uses the worker's converters: JSON with schemas.
SCHEMALESS = {
    "key.converter": JSON,
    "key.converter.schemas.enable": "false",
    "value.converter": JSON,
    "value.converter.schemas.enable": "false",
}
# The name sorts last, so a snapshot reads this table after all others.
MARKER_TABLE = "CREATE TABLE zz_marker (id int PRIMARY KEY, note text);"
MARKER_ROW = "INSERT INTO zz_marker VALUES ({number}, '{text}');"


@dataclass(frozen=True)
class Await:
    """Waits until both connectors have written a record that contains all `texts` to `topic`."""

    topic: str
    texts: Sequence[str] = ()


@dataclass(frozen=True)
class Produce:
    """Writes a record to a topic of both brokers."""

    topic: str
    key: str
    value: str


# A string is SQL.
Step = str | Await | Produce


@dataclass(frozen=True)
class Case:
    """One pipeline. Its name is its database and its topic prefix. A transform must keep that prefix.

    In `config` and in the texts of an Await, `<side>` becomes `debezium` or `highwater`. In `config`, `<broker>`
    becomes that side's bootstrap address.
    """

    name: str
    setup: str
    steps: Sequence[Step]
    config: Mapping[str, str] = field(default_factory=dict)
    # Whether `--short` runs the case.
    short: bool = False
    # Whether keys and values are Avro.
    avro: bool = False
    # The PostgreSQL extension without which the case is left out.
    extension: str | None = None
    # Topics that are created before the connectors start.
    input_topics: Sequence[str] = ()
    marker: str = MARKER_ROW
