"""The destinations: their keys in the pipeline file, and how each is read and taken down."""

import json
import re
from abc import abstractmethod
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any

from testing.e2e.iceberg.lake import Lake
from testing.e2e.kafka_sink.bus import read_topic
from testing.e2e.matrix import compare, documents, keyed, records
from testing.e2e.matrix.compare import Check, Fault, RowEvent
from testing.e2e.matrix.model import Change, Row
from testing.e2e.matrix.servers import MySql, Postgres
from testing.e2e.matrix.target import PIPELINE, QUICK_RETRIES, STOPPED, Allowance, Site, Target
from testing.e2e.matrix.workload import CHUNK_ROWS
from testing.e2e.migrations import compare as sql_reader
from testing.support import iceberg_readers
from testing.support.websocket import Closed, Refused, WebSocket


class SqlCopy(Target):
    def __init__(self, site: Site, engine: str) -> None:
        super().__init__(site)
        self.engine = engine
        self.server: Postgres | MySql = site.servers.postgres if engine == "postgres" else site.servers.mariadb
        self.database = self.name.replace("-", "_")
        self.schema = self.database
        if engine == "postgres":
            self.schema = f'"{site.database.schema}"'
        self.server.create_database(self.database)

    def keys(self) -> dict[str, Any]:
        settings = QUICK_RETRIES | {"batch.size": CHUNK_ROWS}
        return {"url": self.server.url(self.database), "audit": False, "settings": settings}

    def run(self, sql: str) -> str:
        return self.server.run(sql, self.database)

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        contents = sql_reader.read(self.engine, self.schema, self.run)
        found = {name.lower(): list(map(records.as_text, table.rows)) for name, table in contents.items()}
        self.received.append(str(found))
        # The gate also sees a value that the copy has only for a moment.
        if self.server.gate.seen.pop(self.rule.marker, 0):
            self.received.append(self.rule.marker)
        # The manual lets a database copy have a column that the source excludes, if it is NULL.
        for name, rows in found.items():
            for column in self.rule.excluded_names(self.model, name):
                for row in rows:
                    if column in row and row[column] is None:
                        del row[column]
        return self.table_faults(tables, found)

    def set_available(self, is_available: bool) -> None:
        if is_available:
            self.server.gate.release()
        else:
            self.server.gate.go_down()


class IcebergCopy(Target):
    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.lake = Lake(site.servers.lakes / self.name)
        # The version of each table that was read last, and its rows.
        self.known: dict[str, tuple[str, list[Row]]] = {}
        self.consent: dict[str, str] = {}

    def keys(self) -> dict[str, Any]:
        source, items = self.site.database, self.model.tables[self.rule.items].name
        partitions = f"iceberg.table.{source.schema}.{source.spell(items)}.partition.by"
        settings = QUICK_RETRIES | {"iceberg.commit.interval.ms": 1500, partitions: source.spell("zone")}
        return {"url": self.lake.url(), "settings": settings | self.consent}

    def allow_takeover(self, refusal: str) -> bool:
        cluster = re.search(rf'{self.name} of another.*iceberg\.replaced\.cluster: "?([\w-]+)', refusal, re.S)
        if self.consent or not cluster:
            return False
        self.consent = {"iceberg.replaced.cluster": cluster[1]}
        return True

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        found = {}
        for name, folder in self.lake.tables(self.site.database.schema).items():
            version = (folder / "metadata/version-hint.text").read_text()
            if name not in self.known or self.known[name][0] != version:
                self.known[name] = version, list(map(records.as_text, iceberg_readers.rows(folder)))
                self.received.append(str(self.known[name]))
            found[name.lower()] = self.known[name][1]
        return self.table_faults(tables, found)

    def set_available(self, is_available: bool) -> None:
        # Permissions would not stop root, so a file takes the folder's place.
        folder, aside = self.lake.folder, self.lake.folder.with_suffix(".aside")
        if is_available:
            folder.unlink()
            aside.rename(folder)
        else:
            folder.rename(aside)
            folder.touch()


class KafkaTopics(Target):
    """Compacted topics, which are replayed by key."""

    def __init__(self, site: Site, record_format: str = "debezium") -> None:
        super().__init__(site)
        self.format = record_format
        self.bus = site.servers.bus
        # The size of each topic when it was read last, and its rows.
        self.known: dict[str, tuple[str, list[Row]]] = {}
        self.consent: dict[str, str] = {}

    def keys(self) -> dict[str, Any]:
        topics = f"{self.name}.{{table}}"
        settings = QUICK_RETRIES | self.consent
        return {"url": f"kafka://{self.bus.kafka}", "topics": topics, "format": self.format, "settings": settings}

    def own_topics(self) -> dict[str, str]:
        """Returns the topics of the tables, with their sizes."""
        sizes = {it["name"]: it["bytes"] for it in self.bus.rest("GET", "/highwater/v1/topics")["topics"]}
        own = (name for name in sizes if name.startswith(f"{self.name}.") and ".highwater-state." not in name)
        return {name: sizes[name] for name in own}

    def allow_takeover(self, refusal: str) -> bool:
        state_topic = f"{self.name}.highwater-state.{PIPELINE}-{self.name}"
        if self.consent or f" {state_topic} " not in refusal:
            return False
        self.bus.run(["topic", "delete", state_topic, "--yes"]).check_returncode()
        self.consent = {"kafka.adopted.topics": ",".join(self.own_topics())}
        return True

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        found = {}
        for topic, size in self.own_topics().items():
            if topic not in self.known or self.known[topic][0] != size:
                self.known[topic] = size, self.replay(topic)
            found[topic.partition(".")[2].lower()] = self.known[topic][1]

        faults = self.table_faults(tables, found, keeps_layouts=True)
        # The size includes records that are not visible yet.
        if faults:
            self.known.clear()
        return faults

    def replay(self, topic: str) -> list[Row]:
        read = read_topic(self.bus.kafka, topic)
        self.received.append(str(read))
        latest = {record["key"]: record["payload"] for record in read}
        values = [json.loads(value) for value in latest.values() if value]
        member = {"debezium": "after", "simple": "row"}.get(self.format)
        rows = [value[member] for value in values] if member else values
        return [records.as_text(row, is_debezium=self.format == "debezium") for row in rows if row]

    def set_available(self, is_available: bool) -> None:
        if not is_available:
            self.bus.kill()
        elif self.bus.child.poll() is not None:
            self.bus.start()


class Webhook(Target):
    mode: str

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.receiver = site.servers.receiver
        self.next_request = 0
        self.ids: set[str] = set()

    def keys(self) -> dict[str, Any]:
        settings = {"http.retry.max.backoff.ms": 1000}
        batch = {"size": CHUNK_ROWS, "wait": "10ms"}
        return {"url": f"{self.receiver.origin}/{self.name}", "mode": self.mode, "batch": batch, "settings": settings}

    def new_records(self) -> list[records.Record]:
        """Returns the records that were accepted since the last call, without those whose id is known."""
        found = []
        for request in self.receiver.requests[self.next_request :]:
            if request.status is None:
                break
            self.next_request += 1
            if request.path.split("/")[1] != self.name:
                continue
            self.received.append(request.body.decode())
            for posted in request.records if request.status == 200 else ():
                if posted["id"] not in self.ids:
                    self.ids.add(posted["id"])
                    found.append(records.from_webhook(posted))
        return found

    def set_available(self, is_available: bool) -> None:
        self.receiver.respond = lambda _: 200 if is_available else 503


class CopyWebhook(Webhook):
    mode = "copy"

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.replica = records.Replica(removes_at_end=False)

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        for record in self.new_records():
            self.replica.apply(record)
        return self.table_faults(tables, self.replica.tables())


class EventTarget(Target):
    """A destination that must get each row's changes in order."""

    splits_key_changes = False

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.records: list[records.Record] = []
        # Indexes into the model's changes. Those between the two were committed while the file was being applied.
        self.first_possible = len(self.model.changes)
        self.first_due: int | None = None

    @abstractmethod
    def new_records(self) -> list[records.Record]:
        """Returns the records that have arrived since the last call."""

    def event_keys(self) -> dict[str, Any]:
        # A poll cannot tell an insert from an update, and has no old values.
        return {} if self.site.database.is_polled else self.rule.event_keys()

    def note_start(self) -> None:
        if self.first_due is None:
            self.first_due = len(self.model.changes)

    def end_event(self) -> None:
        self.records.clear()
        self.first_possible = self.first_due = len(self.model.changes)

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        self.records += self.new_records()
        gaps = {record.table for record in self.records if record.operation == "gap"}

        changes = []
        for index, change in enumerate(self.model.changes[self.first_possible :], self.first_possible):
            has_gap = allowance.has_warned or not gaps.isdisjoint({"", self.rule.target_of(change)})
            is_announced = allowance.is_log_lost and has_gap
            is_unlogged = allowance.are_cascades_unlogged and change.is_cascaded
            is_early = self.first_due is None or index < self.first_due
            if change.table in tables and (not self.event_keys() or self.rule.sends_event(change)):
                changes.append((change, is_announced or is_unlogged or is_early))

        names = {self.rule.target_name(self.model, it) for it in (*tables, *self.rule.waiting_tables(self.model))}
        names |= {self.rule.target_of(change) for change, _ in changes}
        arrived = [it for it in self.records if it.table in names and it.operation in records.DATA_OPERATIONS]
        found = [RowEvent(it.table, it.key, it.operation, it.after, it.old_key) for it in arrived if not it.is_late]
        late = [RowEvent(it.table, it.key, it.operation, it.after) for it in arrived if it.is_late]
        if self.site.database.is_polled:
            # A restart of the source can repeat the latest version of any row.
            earlier = {(it.table, it.key): it for it in self.model.changes[: self.first_possible]}
            possible = [*((it, True) for it in earlier.values()), *changes]
            dues = compare.polled_dues(self.model, self.rule, possible, [change for change, _ in changes])
            return compare.event_faults(dues, compare.polled_events(found + late))

        # A new table was published at some time before the test saw that.
        doubtful = [index for index, (change, _) in enumerate(changes) if not change.is_published]
        attempts = (self.logged_faults(changes, doubtful[:count], found, late) for count in range(len(doubtful) + 1))
        return min(attempts, key=len)

    def logged_faults(
        self,
        changes: Sequence[tuple[Change, bool]],
        unpublished: Sequence[int],
        found: Sequence[RowEvent],
        late: Sequence[RowEvent],
    ) -> list[Fault]:
        """Compares the events, assuming that the changes at the indexes `unpublished` never reached the source."""
        logged = [each for index, each in enumerate(changes) if index not in unpublished]
        dues = filter(None, (compare.due(self.rule, *each) for each in logged))
        faults = compare.event_faults(compare.split_key_changes(dues) if self.splits_key_changes else dues, found)

        earlier = [changes[index][0] for index in unpublished]
        later = [change for change, _ in logged if change.table == self.rule.notes]
        return faults + compare.late_insert_faults(self.rule, earlier, later, late)


class EventWebhook(Webhook, EventTarget):
    mode = "events"

    def keys(self) -> dict[str, Any]:
        return super().keys() | self.event_keys()


class KafkaEvents(EventTarget, KafkaTopics):
    splits_key_changes = True

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.read_counts: dict[str, int] = {}

    def keys(self) -> dict[str, Any]:
        # Events remove no keys, so a takeover adopts no topics.
        return super().keys() | {"mode": "events", "settings": QUICK_RETRIES} | self.event_keys()

    def new_records(self) -> list[records.Record]:
        found = []
        for topic in self.own_topics():
            count = self.read_counts.get(topic, 0)
            read = read_topic(self.bus.kafka, topic)[count:]
            self.read_counts[topic] = count + len(read)
            self.received.append(str(read))
            found += [records.from_topic(topic.partition(".")[2], it) for it in read if it["payload"]]
        return found


class Stream(Target):
    """A client that connects for each comparison, and resumes at its position."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.replica = records.Replica(removes_at_end=True)
        self.position = "snapshot"
        # The tables that the stream has last reported as stale.
        self.stale: set[str] = set()

    def keys(self) -> dict[str, Any]:
        return {"stream": {}}

    def start_over(self) -> None:
        self.replica = records.Replica(removes_at_end=True)
        self.position = "snapshot"

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        try:
            self.catch_up()
        except Refused as refusal:
            # These statuses tell a client that its position is void, so it misses nothing unknowingly.
            if refusal.status in (409, 410):
                self.start_over()
            return [Fault(Check.DATA, f"the stream refuses its client: {refusal}"[:400])]
        except Closed as end:
            # A stream cannot pass a schema change that gives a tested name to another column, until its file is fixed.
            if STOPPED in str(end) and self.rule.items not in tables:
                return []
            return [Fault(Check.DATA, f"the stream ends its connection: {end}")]

        found = dict(self.replica.tables())
        # A client may keep the rows of an unlogged cascade, but only while the stream reports their table as stale.
        for change in self.model.changes if allowance.are_cascades_unlogged else ():
            if change.is_cascaded and change.table in self.stale:
                name = self.rule.target_of(change)
                found[name] = [row for row in found.get(name, ()) if row["id"] != change.key]
        return self.table_faults(tables, found)

    def catch_up(self) -> None:
        path = f"/services/v2/stream/{PIPELINE}-{self.name}?begin={self.position}&heartbeat=60"
        with closing(WebSocket(f"ws://{self.site.highwater.http}{path}")) as socket:
            for message in socket.messages():
                self.received.append(message)
                for sent in json.loads(message):
                    self.position = sent.get("pos") or self.position
                    if sent.get("op_type") == "CAUGHT_UP":
                        stale = (sent.get("capture") or {}).get("stale", ())
                        self.stale = {name.rpartition(".")[2].lower() for name in stale}
                        return
                    if "qual_table" in sent:
                        self.replica.apply(records.from_stream(sent))

    def set_available(self, is_available: bool) -> None:
        """Does nothing, because the client is away between comparisons."""


@dataclass(frozen=True)
class Destination:
    name: str
    title: str
    create: Callable[[Site], Target]
    # The search engine that it needs from conda-forge.
    engine: str = ""


DESTINATIONS = (
    Destination("postgres", "PostgreSQL", partial(SqlCopy, engine="postgres")),
    Destination("mariadb", "MariaDB", partial(SqlCopy, engine="mysql")),
    Destination("iceberg", "Iceberg", IcebergCopy),
    Destination("kafka", "Kafka, `format: debezium`", partial(KafkaTopics, record_format="debezium")),
    Destination("kafka-row", "Kafka, `format: row`", partial(KafkaTopics, record_format="row")),
    Destination("kafka-simple", "Kafka, `format: simple`", partial(KafkaTopics, record_format="simple")),
    Destination("kafka-events", "Kafka, `mode: events`", KafkaEvents),
    Destination("webhook-copy", "A webhook, `mode: copy`", CopyWebhook),
    Destination("webhook-events", "A webhook, `mode: events`", EventWebhook),
    Destination("stream", "A stream", Stream),
    Destination("redis", "Redis, `mode: copy`", keyed.RedisCopy),
    Destination("redis-invalidate", "Redis, `mode: invalidate`", keyed.RedisInvalidation),
    Destination("documents", "Redis, with `documents`", documents.RedisDocuments),
    Destination("meilisearch", "Meilisearch", keyed.MeilisearchCopy, "meilisearch"),
    Destination("opensearch", "OpenSearch", partial(keyed.SearchCopy, engine="opensearch"), "opensearch"),
)
