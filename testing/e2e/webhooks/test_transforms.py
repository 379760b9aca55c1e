"""A transform on a trail works, is rejected, or is reported (rule U5)."""

# suite: full

import json
from typing import ClassVar

from testing.support.http_sink import HttpSinkTest
from testing.support.postgres_source import Cluster
from testing.support.server import RestError
from testing.support.waiting import wait_until

CARD = "4111-1111"
PLAIN_JSON = {
    f"{part}.converter{option}": value
    for part in ("key", "value")
    for option, value in (("", "JsonConverter"), (".schemas.enable", "false"))
}


def transform(kind: str, **options: str) -> dict[str, str]:
    return {"transforms": "a", "transforms.a.type": kind} | {f"transforms.a.{key}": it for key, it in options.items()}


class Transforms(HttpSinkTest):
    cluster: ClassVar[Cluster]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.run(f"""CREATE TABLE t (id int PRIMARY KEY, card text, note text);
            ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, '{CARD}', 'first')""")

    def start_source(self, settings: dict[str, str]) -> None:
        self.topic = f"{self.name}-trail"
        config = {"connector.class": "postgres", "topic.prefix": self.topic, "slot.name": self.name}
        config |= {"database.hostname": "127.0.0.1", "database.port": self.cluster.port}
        config |= {"database.user": "open", "database.dbname": "postgres"}
        self.server.rest("PUT", f"/connectors/{self.topic}/config", config | settings)
        self.addCleanup(self.highwater, "connector", "delete", self.topic, "--drop-slot", check=False)

    def capture(self, settings: dict[str, str]) -> None:
        """Fills the test's trail with a snapshot row and an update."""
        self.start_source(settings)
        self.wait("the snapshot", lambda: '"op":"r"' in self.trail())
        self.cluster.run(f"UPDATE t SET note = '{self.name} done'")
        self.wait("the update", lambda: f"{self.name} done" in self.trail())

    def trail(self) -> str:
        return self.highwater("topic", "read", self.topic, check=False)

    def is_rejected(self, settings: dict[str, str], words: str) -> None:
        with self.assertRaisesRegex(RestError, words):
            self.create(settings)

    def test_sink_masks_columns(self) -> None:
        self.capture({})
        self.create(PLAIN_JSON | transform("MaskField$Value", fields="card", replacement="hidden"))
        self.expect(f"{self.name} done")
        update = self.receiver.accepted()[-1]["value"]
        self.assertEqual([update["before"]["card"], update["after"]["card"]], ["hidden", "hidden"])
        self.assertNotIn(CARD, self.delivered())
        self.assertNotIn("warning", self.highwater("connector", "show", self.name))

    def test_source_masks_columns(self) -> None:
        self.capture(transform("MaskField$Value", fields="card"))
        self.assertNotIn(CARD, self.trail())

    def test_dead_letters_omit_masked_values(self) -> None:
        # The cast fails before the mask has run.
        settings = transform("MaskField$Value", fields="card") | {"transforms": "row,cast,a"}
        settings |= {"transforms.row.type": "ExtractNewRecordState"}
        settings |= {"transforms.cast.type": "Cast$Value", "transforms.cast.spec": "card:int32"}
        settings |= {"errors.deadletterqueue.topic.name": "skipped", "errors.tolerance": "all"}
        settings |= {"errors.deadletterqueue.context.headers.enable": "true", "debezium.defaults": "true"}
        self.start_source(settings)
        read = f"kcat -C -e -q -b {self.server.kafka} -t skipped -f '%k %h %s'"
        letter = wait_until("the row is skipped", lambda: self.shell(read, check=False))
        self.assertNotIn(CARD, letter)
        self.assertRegex(letter, '{"id":1}.*hw.omitted=value')

    def test_source_removes_columns(self) -> None:
        self.capture(transform("ReplaceField$Value", exclude="card"))
        self.assertNotIn('"card"', self.trail())

    def test_source_masks_key_change_and_passes_decimals(self) -> None:
        self.cluster.run(f"""CREATE TABLE keyed (card text PRIMARY KEY, price numeric);
            INSERT INTO keyed VALUES ('{CARD}', 1.5)""")
        self.addCleanup(self.cluster.run, "DROP TABLE keyed")
        settings = PLAIN_JSON | {"topic.routing": "table", "decimal.handling.mode": "precise"}
        settings |= {"time.precision.mode": "adaptive", "binary.handling.mode": "bytes"}
        settings |= transform("MaskField$Key", fields="card") | {"transforms": "a,row,b"}
        settings |= {"transforms.row.type": "ExtractNewRecordState", "transforms.b.type": "MaskField$Value"}
        self.start_source(settings | {"transforms.b.fields": "card,value"})
        self.topic += ".public.keyed"
        self.wait("the snapshot", lambda: '"scale":1' in self.trail())
        self.cluster.run("UPDATE keyed SET card = card || '-new'")

        def records() -> str:
            return self.highwater("topic", "read", self.topic, "--output", "json")

        self.wait("the key change", lambda: "__debezium.oldkey" in records())
        self.assertNotIn(CARD, records())

    def test_rejected(self) -> None:
        self.capture({})
        self.is_rejected(PLAIN_JSON | transform("ExtractNewRecordState"), r"ExtractField\$Value with field=after")
        self.is_rejected(PLAIN_JSON | transform("MaskField$Value", fields="CARD"), "cannot hide CARD")
        renamed = transform("MaskField$Value", fields="card") | {"transforms": "r,a"}
        renamed |= {"transforms.r.type": "ReplaceField$Value", "transforms.r.renames": "after:row"}
        self.is_rejected(PLAIN_JSON | renamed, "list this transform before")
        text = {"value.converter": "StringConverter"}
        self.is_rejected(text | transform("MaskField$Value", fields="card"), "values without fields")
        self.create(PLAIN_JSON | transform("ExtractField$Value", field="after"))
        self.expect(f"{self.name} done")
        self.assertEqual(self.receiver.accepted()[-1]["value"], {"id": 1, "card": CARD, "note": f"{self.name} done"})

    def test_later_leak_stops_the_task(self) -> None:
        self.create(PLAIN_JSON | transform("MaskField$Value", fields="card"))
        self.write([(1, {"card": CARD})])
        self.follow("TRANSFORM_FAILED", "change transforms.a", patch={"transforms.a.fields": "note"})
        self.expect('"note": {}')
        self.assertNotIn(CARD, self.delivered())

    def test_warnings(self) -> None:
        self.capture({})
        self.create(PLAIN_JSON)
        keys = " ".join(f"'{key}={value}'" for key, value in transform("MaskField$Value", fields="crad").items())
        warning = "transform a (MaskField) has not found field crad"
        self.assertIn(warning, self.shell(f"highwater connector patch {self.name} {keys} 2>&1"))
        self.cluster.run("UPDATE t SET note = 'again'")
        self.wait("the status warns", lambda: warning in self.highwater("status"))
        findings = json.loads(self.highwater("doctor", "--output", "json", check=False))["findings"]
        self.assertIn(warning, next(it["what"] for it in findings if it["code"] == "TRANSFORM_WITHOUT_EFFECT"))
