"""Errors of the PostgreSQL source and of its topics. The tests of a class share one PostgreSQL server."""

# Some of the setup errors need PostgreSQL 15, and one occurs only before 17.
# suite: full
# suite: part=remedies/postgres-setup only=.Setup. postgres=15 full

import contextlib
import json
import socket
import struct
import threading

from testing.support.postgres_source import Cluster, PostgresTest

PER_TABLE = {"topic.routing": "table"}
SMALL_RECORDS = {"producer.override.max.request.size": "8192"}


class SharedServerTest(PostgresTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)

    def publish(self, what: str, since: int = 13) -> None:
        if self.cluster.version < since:
            self.skipTest(f"needs PostgreSQL {since}")
        self.sql(f"CREATE PUBLICATION dbz_publication FOR TABLE {what}")

    def create_slot(self, plugin: str = "pgoutput", database: str = "") -> None:
        statement = f"SELECT pg_create_logical_replication_slot('{self.name}', '{plugin}')"
        self.cluster.run(statement, database or self.name)

    def while_stopped(self, statements: str, settings: dict[str, str] | None = None) -> None:
        self.start(settings)
        self.stop()
        self.insert("missed")
        self.administer(statements)
        self.resume()


class Setup(SharedServerTest):
    """Logins, privileges, tables and the publication."""

    def test_wrong_database(self) -> None:
        self.create({"database.dbname": "absent"})
        self.recover("PG_CONFIG", patch={"database.dbname": self.name})

    def test_login_refused(self) -> None:
        self.create({"database.password": "wrong-password"})
        self.recover("PG_LOGIN_REFUSED", patch={"database.password": "capture-password"})

    def test_pooler(self) -> None:
        pooler = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.addCleanup(pooler.shutdown, socket.SHUT_RDWR)
        error = b"SFATAL\0C08P01\0Munsupported startup parameter: options\0\0"

        def reject_logins() -> None:
            with contextlib.suppress(OSError):
                while True:
                    with pooler.accept()[0] as client:
                        client.recv(4096)
                        client.sendall(b"E" + struct.pack("!i", len(error) + 4) + error)

        threading.Thread(target=reject_logins, daemon=True).start()
        self.create({"database.port": str(pooler.getsockname()[1]), "database.sslmode": "disable"})
        self.recover("PG_POOLER", patch={"database.port": self.cluster.port})

    def test_retries_expired(self) -> None:
        self.cluster.run(f"ALTER ROLE {self.name} CONNECTION LIMIT 0")
        self.create({"errors.retry.timeout": "0"})
        fix = f"ALTER ROLE {self.name} CONNECTION LIMIT -1"
        self.recover("PG_STATEMENT_FAILED", "CONNECTION LIMIT", lambda: self.cluster.run(fix))

    def test_no_replication(self) -> None:
        self.administer(f"ALTER ROLE {self.name} NOREPLICATION")
        self.create()
        fix = f"ALTER ROLE {self.name} REPLICATION"
        self.recover("PG_PRIVILEGE", "grant the missing privilege", lambda: self.administer(fix))

    def test_no_select(self) -> None:
        self.sql(f"REVOKE SELECT ON t FROM {self.name}")
        self.create()
        self.recover("PG_PRIVILEGE")

    def test_not_the_owner(self) -> None:
        self.administer(f"ALTER TABLE t OWNER TO open; GRANT SELECT ON t TO {self.name}")
        self.create()
        self.recover("PG_PRIVILEGE")

    def test_row_security(self) -> None:
        self.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
        self.create()
        self.recover("PG_ROW_SECURITY")
        self.expect("first")

    def test_failover_slot_unsupported(self) -> None:
        if self.cluster.version >= 17:
            self.skipTest("needs a PostgreSQL without failover slots")
        self.create({"slot.failover": "true"})
        self.recover("PG_VERSION")

    def test_no_tables(self) -> None:
        self.create({"schema.include.list": "absent"})
        self.recover("PG_NO_TABLES", patch={"schema.include.list": "public"})

    def test_table_missing(self) -> None:
        self.create({"table.include.list": "public.t,public.later"})
        self.recover(
            "PG_TABLE_MISSING", "create the table", lambda: self.sql("CREATE TABLE later (id int PRIMARY KEY)")
        )

    def test_replica_identity(self) -> None:
        self.sql("ALTER TABLE t DROP CONSTRAINT t_pkey")
        self.create({"table.include.list": "public.t"})
        self.recover("PG_REPLICA_IDENTITY", "REPLICA IDENTITY FULL")

    def test_key_unusable(self) -> None:
        self.sql("""
            CREATE TABLE parent (id int NOT NULL) PARTITION BY LIST (id);
            CREATE TABLE child PARTITION OF parent (PRIMARY KEY (id)) DEFAULT""")
        self.publish("t, parent WITH (publish_via_partition_root)")
        self.create()
        self.recover("PG_KEY_UNUSABLE")

    def test_generated_key(self) -> None:
        self.sql("CREATE TABLE g (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)")
        self.publish("t, g")
        self.topic += ".public.t"
        self.create({**PER_TABLE, "message.key.columns": "public.g:twice"})
        if self.cluster.version >= 18:
            self.recover("PG_KEY_UNUSABLE")
        else:
            self.recover("PG_KEY_UNUSABLE", patch={"message.key.columns": "public.g:id"})

    def test_excluded_partition_under_its_root(self) -> None:
        self.sql("""
            CREATE TABLE parent (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE one PARTITION OF parent FOR VALUES IN (1);
            CREATE TABLE rest PARTITION OF parent DEFAULT""")
        self.create({"publish.via.partition.root": "true", "table.exclude.list": "public.one"})
        self.recover("PG_CONFIG", patch={"table.exclude.list": "public.one,public.parent"})

    def test_key_form(self) -> None:
        self.sql("CREATE TABLE odd (id pg_lsn PRIMARY KEY); INSERT INTO odd VALUES ('0/1')")
        self.topic += ".public.t"
        self.create({"debezium.defaults": "true"})
        self.follow("PG_PRIVILEGE", "as a superuser")
        self.recover("PG_KEY_FORM", "exclude the table", patch={"table.exclude.list": "public.odd"})

    def test_topic_name(self) -> None:
        for table in ("a b", "a_b"):
            self.sql(f'CREATE TABLE "{table}" (id int PRIMARY KEY); INSERT INTO "{table}" VALUES (1)')
        self.create(PER_TABLE)
        self.recover("PG_TOPIC_NAME", patch={"topic.routing": "trail"})

    def test_publication_never_created(self) -> None:
        self.sql("CREATE TABLE keyless (id int)")
        self.create({"publication.autocreate.mode": "disabled"})
        self.recover("PG_PUBLICATION_MISSING")
        self.sql("DELETE FROM keyless")

    def test_publication_dropped(self) -> None:
        self.while_stopped("DROP PUBLICATION dbz_publication")
        self.recover("PG_PUBLICATION_MISSING")
        self.expect("missed")

    def test_dump_restored(self) -> None:
        restore = """DROP TABLE t; CREATE TABLE t (id int NOT NULL, note text); INSERT INTO t VALUES (1, 'restored');
            ALTER TABLE t ADD PRIMARY KEY (id)"""
        self.while_stopped(f"SET ROLE {self.name}; {restore}", {"recovery.policy": "safe"})
        self.recover("PG_DUMP_RESTORED")
        self.expect("restored")

    def test_publication_operations(self) -> None:
        self.publish("t WITH (publish = 'update')")
        self.create()
        self.recover("PG_PUBLICATION_OPERATIONS")

    def test_publication_filter(self) -> None:
        self.publish("t WHERE (id < 0)", since=15)
        self.create()
        self.recover("PG_PUBLICATION_FILTER")

    def test_column_list(self) -> None:
        self.publish("t (note)", since=15)
        self.create()
        self.recover("PG_COLUMN_LIST")

    def test_publication_changed(self) -> None:
        self.publish("t")
        self.while_stopped(
            "ALTER PUBLICATION dbz_publication DROP TABLE t", {"publication.autocreate.mode": "disabled"}
        )
        self.recover("PG_PUBLICATION_CHANGED", "ADD TABLE")

    def test_table_changed(self) -> None:
        self.while_stopped(
            "ALTER TABLE t ALTER note TYPE text USING note || '!'", {"table.change.handling.mode": "fail"}
        )
        self.recover("PG_TABLE_CHANGED")
        self.expect("first!")


class Running(SharedServerTest):
    """Slots, offsets, rows and topics."""

    def test_slot_without_offset(self) -> None:
        self.create_slot()
        self.create()
        self.recover("PG_SLOT_WITHOUT_OFFSET", "if the slot is unused")

    def test_slot_plugin(self) -> None:
        self.create_slot("test_decoding")
        self.create({"slot.adopt": "stream"})
        self.recover("PG_SLOT_PLUGIN", patch={"slot.name": f"{self.name}_2"})

    def test_slot_database(self) -> None:
        self.create_slot(database="postgres")
        self.create({"slot.adopt": "stream"})
        self.recover("PG_SLOT_DATABASE", patch={"slot.name": f"{self.name}_2"})

    def test_slot_missing(self) -> None:
        self.while_stopped(f"SELECT pg_drop_replication_slot('{self.name}')")
        self.recover("PG_SLOT_MISSING")
        self.expect("missed")

    def test_slot_advanced(self) -> None:
        self.while_stopped(f"SELECT pg_replication_slot_advance('{self.name}', pg_current_wal_lsn())")
        self.recover("PG_POSITION_BEHIND_SLOT")
        self.expect("missed")

    def test_slot_advanced_skip(self) -> None:
        self.while_stopped(f"SELECT pg_replication_slot_advance('{self.name}', pg_current_wal_lsn())")
        self.recover("PG_POSITION_BEHIND_SLOT", "skip those")
        self.assertNotIn("missed", self.delivered())

    def test_offset_of_a_later_release(self) -> None:
        self.start()
        self.store_offset(json.dumps(self.offset() | {"v": 99}))
        self.follow("PG_OFFSET_UNREADABLE")
        # An unreadable offset does not prove that the slot is the connector's.
        self.recover("PG_SLOT_WITHOUT_OFFSET", patch={"slot.adopt": "resnapshot"})

    def test_offset_of_debezium(self) -> None:
        self.publish("t")
        self.create_slot()
        offset = {"lsn": int(self.slot("confirmed_flush_lsn - '0/0'")), "txId": 1, "ts_usec": 1}
        self.create(self.offsets_topic({"server": self.name}, json.dumps(offset)))
        self.topic += ".public.t"
        self.recover("PG_FORMS_UNSTATED", patch={"debezium.defaults": "true"})

    def test_transaction_changed(self) -> None:
        self.start()
        self.stop()
        inside = {"commit_lsn": self.offset()["lsn"], "event_index": 5}
        self.insert("missed")
        self.store_offset(json.dumps(self.offset() | inside))
        self.recover("PG_TRANSACTION_CHANGED")
        self.expect("missed")

    def test_table_state_lost(self) -> None:
        self.start()
        self.stop()
        # With an offset that the task wrote, the worker would report LOG_BEHIND_OFFSETS first.
        self.highwater("offsets", "set", self.name, f"lsn={self.offset()['lsn']}", "--reason", "test")
        self.highwater("topic", "delete", f"{self.name}.state", "--yes")
        self.resume()
        self.recover("PG_TABLE_STATE_LOST", "accept the tables")

    def test_trail_deleted(self) -> None:
        self.start()
        self.stop()
        self.highwater("topic", "delete", self.name, "--yes")
        self.resume()
        self.recover("LOG_BEHIND_OFFSETS", "start over")
        self.expect("first")

    def test_large_row_skipped(self) -> None:
        self.start(SMALL_RECORDS)
        self.insert("x" * 10_000)
        self.recover("PG_RECORD_TOO_LARGE", "skip only this row")
        self.assertNotIn("x" * 10_000, self.delivered())

    def test_large_row_delivered(self) -> None:
        self.start(SMALL_RECORDS)
        self.insert("x" * 10_000)
        self.recover("PG_RECORD_TOO_LARGE", "deliver the row")
        self.expect("x" * 10_000)

    def test_value_unreadable(self) -> None:
        self.cluster.run(f"""
            DROP DATABASE {self.name};
            CREATE DATABASE {self.name} OWNER {self.name} ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0""")
        self.sql("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'first')")
        self.start()
        self.sql(r"INSERT INTO t VALUES (0, E'\xff')")
        self.recover("PG_VALUE_UNREADABLE", "skip only this row")

    def test_truncate_in_compacted_topic(self) -> None:
        self.topic += ".public.t"
        self.start(PER_TABLE | {"topic.creation.default.cleanup.policy": "compact", "skipped.operations": "none"})
        self.sql("TRUNCATE t")
        fix = ["topic", "set", self.topic, "cleanup.policy=delete"]
        self.recover("RECORD_WITHOUT_KEY", f"cleanup.policy=delete on topic {self.topic}", lambda: self.highwater(*fix))

    def test_compacted_trail(self) -> None:
        self.highwater("topic", "create", self.name, "cleanup.policy=compact")
        self.create()
        fix = ["topic", "set", self.name, "cleanup.policy=delete"]
        self.recover("TOPIC_UNFIT", "cleanup.policy=delete", lambda: self.highwater(*fix))

    def test_foreign_schema_record(self) -> None:
        self.highwater("topic", "create", f"{self.name}.schema", "cleanup.policy=compact")
        self.produce(f"{self.name}.schema", "foreign")
        self.create()
        self.topic += "_2"
        self.recover("SCHEMA_UNREADABLE", patch={"topic.prefix": self.topic})
