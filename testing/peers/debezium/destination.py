"""Highwater's side for `--destination`: a trail, and a Kafka destination that writes Debezium's topics."""

from pathlib import Path

from testing.peers.debezium.comparison import Listed
from testing.peers.debezium.sides import Highwater

# The cases whose settings the destination has.
CASE_NAMES = {
    *("defaults", "schemaless", "partitions", "exclude", "names_none", "names_avro", "names_unicode", "avro"),
    *("types", "arrays", "modes_double", "infinite", "not_a_number", "avro_types"),
    *("truncate", "skipped_deletes", "key_columns", "placeholder", "string_keys", "marked_deletes"),
    *("pulse", "transactions", "logical_table", "shared_topic"),
}
SINK_KEYS = {
    "key.converter.schemas.enable": "kafka.key.schemas.enable",
    "value.converter.schemas.enable": "kafka.value.schemas.enable",
    "value.converter.schema.registry.url": "kafka.schema.registry.url",
    "topic.creation.default.partitions": "kafka.topic.partitions",
    "transforms.route.topic.regex": "kafka.route.regex",
    "transforms.route.topic.replacement": "kafka.route.replacement",
    "transforms.unwrap.delete.tombstone.handling.mode": "delete.tombstone.handling.mode",
}
# The settings that a compacted copy rejects, by their names in the sink.
LOSSY_KEYS = {
    *("tombstones.on.delete", "skipped.operations", "message.key.columns"),
    *("kafka.route.regex", "delete.tombstone.handling.mode"),
}
SHARED_KEYS = {
    *("column.exclude.list", "unavailable.value.placeholder", "heartbeat.interval.ms", "provide.transaction.metadata"),
    *LOSSY_KEYS,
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
    Listed(
        case="marked_deletes",
        topic="*",
        path="headers[__debezium.context.*]",
        debezium="*",
        highwater="<absent>",
        reason="The format row is not Debezium's, and has none of its context headers.",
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
        for key, value in config.items():
            if key in SINK_KEYS or key in SHARED_KEYS or key.endswith(".mode"):
                sink[SINK_KEYS.get(key, key)] = value
        if config.get("key.converter", "").endswith("StringConverter"):
            sink["kafka.key.format"] = "string"
        if "transforms.unwrap.type" in config:
            sink["kafka.format"] = "row"
        if LOSSY_KEYS & sink.keys():
            sink["kafka.topic.config.cleanup.policy"] = "delete"
        self.api.rest("PUT", f"/connectors/{name}/config", sink)

    def delete(self, name: str) -> None:
        super().delete(name)
        super().delete(f"trail-{name}")
