"""A destination gets today's tables and columns only, whatever the trail still holds."""

# suite: only=.Slow. full

import json
from contextlib import closing
from itertools import takewhile

from testing.e2e.sql_sink import test_baselines
from testing.support.websocket import WebSocket


class HiddenHistoryTest(test_baselines.BaselineTest):
    def setUp(self):
        super().setUp()
        self.source("""ALTER TABLE t ADD card text DEFAULT 'SECRET-1';
            CREATE TABLE u (id int PRIMARY KEY, note text); INSERT INTO u VALUES (1, 'other')""")

    def narrow(self, *settings):
        self.highwater("connector", "patch", f"{self.name}-source", *settings)

    def sent(self, label):
        return str([sent.body for sent in self.receiver.requests if sent.path.endswith(label)])

    def stream(self, begin, name="new"):
        url = f"ws://{self.server.http}/services/v2/stream/{name}?begin={begin}&heartbeat=30"
        with closing(WebSocket(url)) as socket:
            records = (record for message in socket.messages() for record in json.loads(message))
            return list(takewhile(lambda record: record.get("op_type") != "CAUGHT_UP", records))


class HiddenHistory(HiddenHistoryTest):
    def test_every_kind_of_destination_after_an_exclusion(self):
        self.capture()
        self.hook("old")
        self.receives("old", "first", "other")
        self.highwater("stream", "create", "old", "--trail", self.name)
        # The destinations are created before the source has applied its new setting.
        self.highwater("connector", "stop", f"{self.name}-source")
        self.narrow("column.exclude.list=public.t.card")
        self.create()
        self.hook("rows", begin="snapshot")
        self.hook("default")
        self.wait("the sink says why it waits", lambda: "new tables and columns" in str(self.task()))
        self.server.kill()
        self.server.start()
        self.highwater("connector", "resume", f"{self.name}-source")
        self.shows("SELECT * FROM t", "1|first|")
        for label in "rows", "default":
            self.receives(label, "first", "other")
            self.assertNotIn("SECRET", self.sent(label))
        self.assertEqual(self.trail().count("snapshot_begin"), 4)

        self.highwater("stream", "create", "new", "--trail", self.name)
        for begin in "snapshot", "earliest":
            self.assertRegex(str(self.stream(begin)), "^(?!.*SECRET)(?!.*hidden_values).*first")
        self.assertRegex(str(self.stream("2001-01-01T00:00:00Z&onGone=next")), "^(?!.*SECRET).*GAP")
        self.assertRegex(str(self.stream("earliest", "old")), "^(?!.*SECRET).*'hidden_values': True.*first")
        self.hook("history", begin="earliest")
        status = f"/connectors/{self.name}-history/status"
        self.wait("the sink warns", lambda: "hides today" in str(self.server.rest("GET", status)))
        self.wait("the sink is no longer new", lambda: self.committed("-history"))
        self.server.kill()
        self.server.start()
        self.wait("the sink still warns", lambda: "hides today" in str(self.server.rest("GET", status)))


class Slow(HiddenHistoryTest):
    def test_a_backlog_follows_the_present_rules(self):
        self.source("ALTER TABLE t ADD pin text DEFAULT 'SECRET-2'")
        self.capture()
        self.create()
        self.shows("SELECT card, pin FROM t", "SECRET-1|SECRET-2")
        self.shows("SELECT id FROM u", "1")
        self.stop()
        self.highwater("stream", "create", "lagging", "--trail", self.name)
        self.receiver.respond = lambda request: 503 if b"SECRET" in request.body else 200
        self.hook("lagging")
        self.source("INSERT INTO u VALUES (2, 'SECRET-3')")
        self.log("later")
        self.wait("the webhook has queued the values", lambda: "SECRET" in self.sent("lagging"))

        self.narrow(
            "column.exclude.list=public.t.card", "column.mask.with.3.chars=public.t.pin", "table.exclude.list=public.u"
        )
        self.wait("the webhook has read its queue again", lambda: "later" in str(self.receiver.accepted()))
        self.assertIn("***", str(self.receiver.accepted()))
        self.assertNotRegex(str(self.receiver.accepted()), "SECRET|card")

        records = self.stream("earliest", "lagging")
        self.assertRegex(str(records), "^(?!.*SECRET).*later")

        self.resume()
        self.shows("SELECT note, card, pin FROM t WHERE id = 2", "later||***")
        self.shows("SELECT id FROM u", "1")

    def test_each_way_to_hide(self):
        self.capture()
        steps = [
            ("column.truncate.to.7.chars=public.t.card", "SECRET-1"),
            ("column.mask.with.3.chars=public.t.card", "SECRET"),
            (r"column.include.list=.*\.id,.*\.note", "card"),
        ]
        for number, (setting, hidden) in enumerate(steps):
            self.narrow(setting)
            self.hook(f"step{number}")
            self.receives(f"step{number}", "first", "other")
            self.assertNotIn(hidden, self.sent(f"step{number}"))
        self.narrow("table.exclude.list=public.u")
        self.create()
        self.shows("SELECT * FROM t", "1|first|")
        self.has_tables("t")

    def test_the_offset_of_a_deleted_webhook_is_not_inherited(self):
        self.capture()
        self.hook("again")
        self.wait("both snapshots are committed", lambda: self.committed("-again") == 6)
        self.highwater("connector", "delete", f"{self.name}-again")
        self.log("between")
        self.narrow("column.exclude.list=public.t.card")
        self.receiver.reset()
        self.hook("again")
        self.receives("again", "first", "between", "other")
        self.assertNotIn("SECRET", self.sent("again"))
        status = f"/connectors/{self.name}-again/status"
        self.wait("the sink warns", lambda: "SINK_HISTORY_INCOMPLETE" in str(self.server.rest("GET", status)))

    def test_a_source_without_snapshots(self):
        self.capture({"snapshot.mode": "no_data"})
        self.log("before")
        self.narrow("column.exclude.list=public.t.card")
        self.create()
        self.wait("the sink warns", lambda: "SINK_HISTORY_INCOMPLETE" in str(self.task()))
        self.log("after")
        self.shows("SELECT * FROM t", "3|after|")
