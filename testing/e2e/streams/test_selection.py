"""Rules, typed values and shards, from a real PostgreSQL server to `highwater stream tail`."""

# suite: full

import json
import re
from decimal import Decimal

from testing.support.postgres_source import Cluster, PostgresTest


class Selection(PostgresTest):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)
        super().setUpClass()

    def config(self):
        return super().config() | {"topic.routing": "trail"}

    def create_stream(self, *flags):
        return self.highwater("stream", "create", self.name, "--trail", self.name, *flags)

    def tail(self, count, *flags, begin="earliest"):
        """Returns the first records that have a position."""
        flags = ("--begin", begin, "--count", str(count), "--output", "json", *flags)
        lines = self.highwater("stream", "tail", self.name, *flags).splitlines()
        records = [json.loads(line, parse_float=Decimal) for line in lines]
        return [record for record in records if "pos" in record]

    def test_printed_sql_lets_a_rule_decide(self):
        self.start()
        where = {"operationTypes": ["UPDATE"], "where": {"note": {"in": ["eu"]}}}
        output = self.create_stream("--include", json.dumps(where))
        sql = output.partition("run in the source database: ")[2].strip()
        self.assertIn("REPLICA IDENTITY FULL", sql)
        self.assertIn(sql, self.highwater("stream", "show", self.name))
        self.assertIn(sql, self.highwater("status"))
        self.assertIn("rule_undecidable", self.highwater("doctor", check=False))
        self.sql(sql)
        self.wait("the warning ends", lambda: "warning" not in self.highwater("stream", "show", self.name))
        self.sql("UPDATE t SET note = 'us' WHERE id = 1; UPDATE t SET note = 'eu' WHERE id = 2")
        self.assertEqual(self.tail(1)[0]["after"], {"id": 2, "note": "eu"})

    def test_encoded_columns_warn(self):
        self.sql("ALTER TABLE t ADD total numeric(9,2), ADD day date, REPLICA IDENTITY FULL")
        plain = dict.fromkeys(["key.converter.schemas.enable", "value.converter.schemas.enable"], "false")
        plain |= dict.fromkeys(["key.converter", "value.converter"], "org.apache.kafka.connect.json.JsonConverter")
        self.topic = f"{self.name}.public.t"
        self.administer("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        self.start({"debezium.defaults": "true", "topic.routing": "table"} | plain)
        rule = json.dumps({"where": {"total": {"gt": 5}, "day": {"gt": "2024-01-01"}}})
        output = self.highwater("stream", "create", self.name, "--topic", self.topic, "--include", rule)
        settings = re.findall(r"set (\S+) on the source", output)
        self.assertEqual(len(settings), 2, output)
        self.highwater("connector", "patch", self.name, *settings, "--wait")
        self.sql("""INSERT INTO t (id, total, day)
            VALUES (11, 1, '2025-01-01'), (12, 9, '2023-01-01'), (13, 9, '2025-01-01')""")
        self.assertEqual(self.tail(1)[0]["after"]["id"], 13)
        self.wait("the warnings end", lambda: "warning" not in self.highwater("stream", "show", self.name))

    def test_typed_values_equal_to_jsonb(self):
        self.sql(r"""ALTER TABLE t
            ADD document jsonb DEFAULT '{"n": 0.12345678901234567890123, "s": "a\nb"}',
            ADD grid bigint[] DEFAULT '{{9007199254740993},{NULL}}',
            ADD words varchar(9)[] DEFAULT ARRAY['NULL', NULL, '', 'a,"\}'],
            ADD documents json[] DEFAULT ARRAY['{"a": [1]}'::json],
            ADD flags boolean[] DEFAULT '{t,f}',
            ADD instants timestamptz[] DEFAULT '{2024-02-29 13:14:15.123456+02,infinity}',
            ADD clock timetz DEFAULT '13:14:15+05:30',
            ADD naive timestamp(3) DEFAULT '2024-02-29 13:14:15.5'""")
        self.start()
        self.create_stream("--typed-values")
        expected = self.administer("SET timezone = 'UTC'; SELECT to_jsonb(t) FROM t WHERE id = 1")
        row = self.tail(2, begin="snapshot")[1]["after"]
        self.assertEqual(row, json.loads(expected.replace("+00:00", "Z"), parse_float=Decimal))

    def test_a_key_keeps_its_shard_on_rename(self):
        self.start()
        self.sql("ALTER TABLE t RENAME id TO code")
        self.sql("DELETE FROM t WHERE code = 2; UPDATE t SET code = 2; TRUNCATE t")
        self.create_stream("--exclude", '{"operationTypes": ["DDL", "INSERT"]}')
        for shard, expected in {"0/2": ["DELETE", "TRUNCATE"], "1/2": ["DELETE", "INSERT", "TRUNCATE"]}.items():
            self.assertEqual([record["op_type"] for record in self.tail(len(expected), "--shard", shard)], expected)
