"""Errors of the worker, of converters and transforms, and of the file connectors."""

# suite: full

import json
from pathlib import Path

from testing.simulators.registry import Registry
from testing.support.pipeline_test import PipelineTest

STRINGS = {"key.converter": "StringConverter", "value.converter": "StringConverter", "offset.flush.interval.ms": "100"}
AVRO = {"value.converter": "io.confluent.connect.avro.AvroConverter"}
REGISTRY_URL = "value.converter.schema.registry.url"


class FileTest(PipelineTest):
    def setUp(self) -> None:
        super().setUp()
        self.file = self.folder / "files" / f"{self.name}.txt"

    def start_registry(self) -> Registry:
        registry = Registry()
        registry.start()
        self.addCleanup(registry.stop)
        return registry

    def secret(self, value: str) -> str:
        """Writes a value to the test's properties file, and returns the reference to it."""
        path = self.file.with_suffix(".properties")
        path.write_text(f"key={value}\n")
        return f"${{file:{path}:key}}"


class Source(FileTest):
    def config(self) -> dict[str, str]:
        return STRINGS | {"connector.class": "FileStreamSource", "file": str(self.file), "topic": self.name}

    def insert(self, note: str) -> None:
        with self.file.open("a") as file:
            print(note, file=file)

    def replace_file(self, replacement: Path) -> None:
        """Restarts the connector with a link to `replacement` in place of its file."""
        self.start()
        self.stop()
        self.file.rename(self.file.with_suffix(".old"))
        self.file.symlink_to(replacement)
        self.resume()

    def test_truncated(self) -> None:
        self.start()
        self.file.write_text("new\n")
        self.recover("FILE_TRUNCATED", "from the beginning")
        self.expect("new")

    def test_replaced(self) -> None:
        self.start()
        self.file.with_suffix(".new").write_text("a longer file\n")
        self.file.with_suffix(".new").replace(self.file)
        self.recover("FILE_REPLACED")
        self.expect("a longer file")

    def test_line_too_long(self) -> None:
        self.insert("x" * 5000)
        self.create({"line.max.bytes": "4096"})
        self.recover("FILE_LINE_TOO_LONG", patch={"line.max.bytes": "8192"})
        self.expect("x" * 5000)

    def test_not_text(self) -> None:
        self.file.write_bytes(b"caf\xe9\n")
        self.create()
        self.recover("FILE_NOT_TEXT", "correct the file", lambda: self.file.write_text("café\n"))

    def test_not_a_file(self) -> None:
        self.file.with_suffix(".d").mkdir()
        self.replace_file(self.file.with_suffix(".d"))
        self.file = self.file.with_suffix(".old")
        self.recover("FILE_UNFIT", "specify a regular file", patch={"file": str(self.file)})

    def test_outside_the_allowed_paths(self) -> None:
        outside = self.folder / "outside"
        outside.mkdir()
        (outside / "lines").write_text("second\n")
        self.replace_file(outside / "lines")
        self.addCleanup(self.serve)
        self.recover("FILE_NOT_ALLOWED", "worker.allowed_paths", lambda: self.serve(allowed="outside"))

    def test_position_invalid(self) -> None:
        self.start()
        self.store_offset('{"position": -1}')
        self.recover("FILE_OFFSET_INVALID", "from the beginning")

    def test_offset_not_json(self) -> None:
        self.start()
        self.store_offset("{")
        self.recover("OFFSET_UNREADABLE", "start over")

    def test_topic_deleted(self) -> None:
        self.start()
        self.stop()
        self.highwater("topic", "delete", self.name, "--yes")
        self.resume()
        self.recover("LOG_BEHIND_OFFSETS", "start over")

    def test_topic_missing(self) -> None:
        self.serve("worker.topic_creation_enable = false")
        self.addCleanup(self.serve)
        self.insert("first")
        self.create()
        self.recover("TOPIC_MISSING", "create the topic", lambda: self.highwater("topic", "create", self.name))

    def test_too_many_replicas(self) -> None:
        self.insert("first")
        self.create({"topic.creation.default.replication.factor": "3", "topic.creation.default.partitions": "1"})
        self.recover("LOG_REFUSED", patch={"topic.creation.default.replication.factor": "1"})

    def test_record_too_large(self) -> None:
        self.start({"producer.override.max.request.size": "8192"})
        self.insert("x" * 10_000)
        limit = {"producer.override.max.request.size": "65536"}
        raise_limit = ["topic", "set", self.name, "max.message.bytes=65536"]
        self.recover("RECORD_TOO_LARGE", "max.message.bytes", lambda: self.highwater(*raise_limit), limit)
        self.expect("x" * 10_000)

    def test_topic_limit_lowered(self) -> None:
        self.start()
        self.highwater("topic", "set", self.name, "max.message.bytes=8192")
        self.insert("x" * 10_000)
        raise_limit = ["topic", "set", self.name, "max.message.bytes=65536"]
        self.recover("LOG_WRITE_FAILED", "max.message.bytes", lambda: self.highwater(*raise_limit))
        self.expect("x" * 10_000)

    def test_producer_fenced(self) -> None:
        self.serve('worker.exactly_once_source_support = "enabled"')
        self.addCleanup(self.serve)
        self.start({"exactly.once.support": "required"})
        self.shell(f"kcat -P -b {self.server.kafka} -t other -X transactional.id=highwater-{self.name}-0")
        self.insert("only once")
        self.recover("PRODUCER_FENCED", "stop the other server")
        self.assertEqual(self.delivered().count("only once"), 1)

    def test_transform_failed(self) -> None:
        self.insert("text")
        cast = {
            "transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Value",
            "transforms.cast.spec": "int8",
        }
        self.create({"transforms": "cast"} | cast)
        self.recover("TRANSFORM_FAILED", "change transforms.cast", patch={"transforms.cast.spec": "string"})

    def test_registry_refused(self) -> None:
        registry = self.start_registry()
        self.insert("first")
        self.create(AVRO | {REGISTRY_URL: f"{registry.url}/wrong"})
        self.recover("SCHEMA_REGISTRY_REFUSED", patch={REGISTRY_URL: registry.url})

    def test_a_wrong_registry_url_is_not_tolerated(self) -> None:
        registry = self.start_registry()
        self.insert("first")
        self.create(AVRO | {REGISTRY_URL: f"{registry.url}/wrong", "errors.tolerance": "all"})
        self.recover("SCHEMA_REGISTRY_REFUSED", patch={REGISTRY_URL: registry.url})
        self.expect("first")

    def test_reference_moved(self) -> None:
        settings = {"topic": self.secret(self.name)}
        self.start(settings)
        self.topic += "_2"
        self.secret(self.topic)
        self.rest("POST", "/tasks/0/restart")
        saved = self.file.with_suffix(".json")
        saved.write_text(json.dumps(self.config() | settings))
        self.paste(self.fails("REFERENCE_MOVED").replace("FILE", str(saved)))
        self.flows()

    def test_secret_missing(self) -> None:
        self.start({"batch.size": self.secret("10"), "errors.retry.timeout": "0"})
        self.file.with_suffix(".properties").unlink()
        self.rest("POST", "/tasks/0/restart")
        self.recover("SECRET_UNAVAILABLE", "provide the secret", lambda: self.secret("10"))
        self.assertNotIn("automatically", self.seen[0]["do"])

    def test_referenced_value_invalid(self) -> None:
        self.start({"batch.size": self.secret("10")})
        self.secret("many")
        self.rest("POST", "/tasks/0/restart")
        self.recover("CONFIG_INVALID", "correct the referenced value", lambda: self.secret("10"))


class Sink(FileTest):
    def setUp(self) -> None:
        super().setUp()
        self.highwater("topic", "create", self.name)

    def config(self) -> dict[str, str]:
        return STRINGS | {"connector.class": "FileStreamSink", "file": str(self.file), "topics": self.name}

    def insert(self, note: str) -> None:
        self.produce(self.name, json.dumps(note))

    def delivered(self) -> str:
        return self.file.read_text() if self.file.exists() else ""

    def test_unconvertible(self) -> None:
        self.insert("first")
        self.create({"value.converter": "JsonConverter", "value.converter.schemas.enable": "true"})
        self.recover("RECORD_UNCONVERTIBLE", "value.converter", patch={"value.converter.schemas.enable": "false"})
        self.expect("first")

    def test_an_unknown_schema_is_tolerated_but_a_wrong_registry_url_is_not(self) -> None:
        registry = self.start_registry()
        known = registry.register('"string"')
        # Confluent's framing: a zero, the schema's id, and a string whose length is stored doubled.
        for schema_id, text in ((known + 1, "poison"), (known, "readable")):
            self.produce(self.name, f"\0\0\0\0{schema_id:c}{2 * len(text):c}{text}")

        self.create(AVRO | {REGISTRY_URL: f"{registry.url}/wrong", "errors.tolerance": "all"})
        self.follow("SCHEMA_REGISTRY_REFUSED", patch={REGISTRY_URL: registry.url})

        self.expect("readable")
        self.assertNotIn("poison", self.delivered())

    def test_not_a_line(self) -> None:
        self.insert("first")
        self.create({"value.converter": "ByteArrayConverter"})
        self.recover("FILE_RECORD_UNREADABLE", patch={"value.converter": "StringConverter"})

    def test_removed(self) -> None:
        self.start()
        self.file.unlink()
        self.insert("unsynced")
        self.recover("FILE_REMOVED")
        self.expect("unsynced")

    def test_no_offset(self) -> None:
        self.create({"consumer.override.auto.offset.reset": "none"})
        self.recover("SINK_NO_OFFSET", patch={"consumer.override.auto.offset.reset": "earliest"})

    def test_group_refused(self) -> None:
        self.create({"consumer.override.session.timeout.ms": "1000", "consumer.override.heartbeat.interval.ms": "300"})
        self.recover("SINK_GROUP_REFUSED", patch={"consumer.override.session.timeout.ms": "10000"})
