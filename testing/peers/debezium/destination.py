"""Highwater's side for `--destination`: a trail, and a Kafka destination that writes Debezium's topics."""

from pathlib import Path

from testing.peers.debezium.comparison import Listed
from testing.peers.debezium.sides import Highwater

# The cases whose settings the destination has.
CASE_NAMES = {
    *("defaults", "schemaless", "partitions", "exclude", "names_none", "names_avro", "names_unicode", "avro"),
    *("types", "arrays", "modes_double", "infinite", "not_a_number", "avro_types"),
}
SINK_KEYS = {
    "key.converter.schemas.enable": "kafka.key.schemas.enable",
    "value.converter.schemas.enable": "kafka.value.schemas.enable",
    "value.converter.schema.registry.url": "kafka.schema.registry.url",
    "topic.creation.default.partitions": "kafka.topic.partitions",
    "column.exclude.list": "column.exclude.list",
}

# The differences that only the destination has.
LISTED = [
    Listed(
        case="defaults",
        topic="*.orders",
        path="count",
        debezium="6",
        highwater="8",
        reason="Debezium skips a truncate. The destination writes a tombstone for each key.",
    ),
]


class KafkaDestination(Highwater):
    """The server's own log is the target cluster."""

    def __init__(self, binary: str, folder: Path, registry: str) -> None:
        super().__init__(binary, folder)
        self.server.configure(f'worker.allowed_urls = ["kafka://{self.broker}", "{registry}"]')

    def create(self, name: str, config: dict[str, str]) -> None:
        """Divides Debezium's configuration between a source and a sink."""
        trail = f"trail-{name}"
        source = {key: value for key, value in config.items() if key.startswith(("database.", "slot.", "publication."))}
        source |= {"connector.class": "postgres", "topic.prefix": trail, "topic.routing": "trail"}
        source["consumers.need.events"] = "true"  # As in a pipeline with a Kafka destination.
        self.api.rest("PUT", f"/connectors/{trail}/config", source)

        has_schemas = str("value.converter" not in config).lower()
        sink = {
            "connector.class": "kafka-sink",
            "topics": trail,
            "kafka.bootstrap.servers": self.broker,
            "kafka.topics": name + ".{schema}.{table}",
            "kafka.state.topic": f"state-{name}",
            "kafka.key.schemas.enable": has_schemas,
            "kafka.value.schemas.enable": has_schemas,
        }
        sink |= {SINK_KEYS.get(key, key): config[key] for key in config if key in SINK_KEYS or key.endswith(".mode")}
        self.api.rest("PUT", f"/connectors/{name}/config", sink)

    def delete(self, name: str) -> None:
        super().delete(name)
        super().delete(f"trail-{name}")
