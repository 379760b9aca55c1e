"""The cluster of a Kafka destination, which is a second Highwater whose data folder is part of the fixture."""

import json
from contextlib import ExitStack

from testing.released.harness import Highwater, Json
from testing.released.sinks import TRAIL
from testing.support.partitions import add_partitions

CLUSTER_DATA = "cluster/data"
CENTURY_MS = 100 * 365 * 86_400_000
# A check reads every record, however old the fixture is.
TOPIC_SETTINGS = {"retention.ms": "-1", "min.compaction.lag.ms": str(CENTURY_MS)}


class Cluster(Highwater):
    """Runs below the folder of the server that writes to it."""

    def __init__(self, server: Highwater, cleanup: ExitStack) -> None:
        super().__init__((server.folder / CLUSTER_DATA).parent, None)
        self.folder.mkdir(exist_ok=True)
        cleanup.callback(self.kill)
        self.start()

    def url(self) -> str:
        """Returns the URL of a destination."""
        return f"kafka://{self.kafka}"

    def allowance(self) -> str:
        """Returns the setting that lets a server connect."""
        return f'worker.allowed_urls = ["{self.url()}"]'

    def destination(self, name: str, topic_settings: dict[str, str] | None = None) -> Json:
        """Returns a destination of a pipeline file that writes the topics NAME.TABLE."""
        chosen = {"retention.ms": "-1"} | (topic_settings or {})
        settings = {f"kafka.topic.config.{key}": text for key, text in chosen.items()}
        return {"url": self.url(), "topics": f"{name}.{{table}}", "settings": settings}

    def address(self) -> dict[str, str]:
        """Returns the setting of a sink that differs in each run."""
        return {"kafka.bootstrap.servers": self.kafka}

    def sink_config(self, name: str) -> dict[str, str]:
        """Returns the settings of a sink that writes the topics NAME.TABLE."""
        config = {
            "connector.class": "KafkaSink",
            "topics": TRAIL,
            "kafka.topics": f"{name}.{{table}}",
            "kafka.state.topic": f"{name}.state",
            "offset.flush.interval.ms": "100",
        }
        return config | self.address() | {f"kafka.topic.config.{key}": text for key, text in TOPIC_SETTINGS.items()}

    def add_partitions(self, topic: str, total: int) -> None:
        """Raises a topic's number of partitions."""
        add_partitions(self.kafka, topic, total)
        assert f"with {total} partitions".encode() in self.kcat("-L", "-t", topic)

    def records(self, topic: str) -> list[Json]:
        """Returns the committed records of a topic, as kcat describes them."""
        output = self.kcat("-C", "-t", topic, "-e", "-J", "-Xisolation.level=read_committed")
        return list(map(json.loads, output.splitlines()))

    def newest_values(self, topic: str) -> list[str]:
        """Returns the values that compaction would leave."""
        newest = {record["key"]: record["payload"] for record in self.records(topic)}
        return [value for value in newest.values() if value]
