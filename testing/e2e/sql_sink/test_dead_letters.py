"""The dead letters of a database target."""

# suite: full

import json

from testing.e2e.sql_sink.sink_test import SinkTest

TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead-letters"}


class DeadLetters(SinkTest):
    def prepare(self, settings=None):
        self.replicate(TOLERANT | (settings or {}))
        self.settle()
        self.target("ALTER TABLE t ADD CONSTRAINT picky CHECK (note <> 'bad')")

    def keys(self):
        self.settle()
        letters = self.server.rest("GET", f"/highwater/v1/connectors/{self.name}/dead-letters")["dead_letters"]
        return [json.loads(letter["key"])["id"] for letter in letters]

    def replay(self):
        return self.highwater("dead-letters", "replay", self.name)

    def test_a_replay_keeps_newer_rows(self):
        self.prepare()
        self.source("INSERT INTO t VALUES (-1, 'bad'), (-2, 'bad'), (-3, 'bad')")
        self.assertEqual(self.keys(), [-1, -2, -3])
        self.assertIn("picky", self.highwater("dead-letters", "list", self.name))
        self.source("UPDATE t SET note = 'newer' WHERE id = -2; DELETE FROM t WHERE id = -3")
        self.target("ALTER TABLE t DROP CONSTRAINT picky; UPDATE t SET note = 'not read' WHERE id = 1")
        self.replay()
        self.shows("SELECT * FROM t WHERE id < 2", "-1|bad", "-2|newer", "1|not read")
        self.wait("the letters are resolved", lambda: not self.keys())
        self.assertEqual(self.fact("copies_incomplete"), "public.t")
        self.highwater("snapshot", f"{self.name}-source", "public.t")
        self.has_no_warning()

    def test_a_cancelled_read_resolves_nothing(self):
        self.prepare()
        source = f"{self.name}-source"
        self.source("INSERT INTO t VALUES (-1, 'bad')")
        self.assertEqual(self.keys(), [-1])
        self.target("ALTER TABLE t DROP CONSTRAINT picky")
        self.highwater("connector", "stop", source)
        self.replay()
        self.highwater("snapshot", source, "--cancel")
        self.highwater("connector", "resume", source)
        self.wait("the read is cancelled", lambda: "cancelled" in self.highwater("snapshot", source, "--status"))
        self.assertEqual(self.keys(), [-1])
        self.replay()
        self.shows("SELECT * FROM t WHERE id < 0", "-1|bad")
        self.wait("the letter is resolved", lambda: not self.keys())

    def test_a_replayed_delete_removes_its_row(self):
        self.prepare()
        self.target("""CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                RAISE check_violation; END $$;
            CREATE TRIGGER fail BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION fail()""")
        self.source("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (-1, 'bad')")
        self.assertEqual(self.keys(), [1, -1])
        self.target("DROP TRIGGER fail ON t")
        self.assertIn("all of public.t", self.replay())
        # The row that fails again keeps this snapshot from removing anything.
        self.wait("the row fails again", lambda: self.keys() == [-1])
        self.target("ALTER TABLE t DROP CONSTRAINT picky")
        self.replay()
        self.shows("SELECT * FROM t WHERE id < 2", "-1|bad")

    def test_a_deadlock_repeats_no_letter(self):
        self.prepare()
        self.target("""CREATE SEQUENCE attempts; CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF nextval('attempts') < 4 THEN RAISE deadlock_detected; END IF; RETURN NEW; END $$;
            CREATE TRIGGER fail AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION fail()""")
        self.source("INSERT INTO t VALUES (-1, 'bad'), (-2, 'good')")
        self.assertEqual(self.keys(), [-1])

    def test_a_history_is_not_read_again(self):
        self.prepare({"write.mode": "history"})
        self.source("INSERT INTO t VALUES (-1, 'bad')")
        self.assertEqual(self.keys(), [-1])
        dismiss = f"highwater dead-letters dismiss {self.name} --all"
        self.assertIn(dismiss, self.server.run(["dead-letters", "replay", self.name]).stderr)
        self.shell(dismiss)
        self.assertEqual(self.keys(), [])
