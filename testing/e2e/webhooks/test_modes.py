"""Webhooks for events and for copies, and several webhooks of one source."""

# suite: full

import json

from testing.support.http_sink import HttpSinkTest
from testing.support.postgres_source import Cluster

PUBLISHED = [{"action": "include", "filter": {"objectNames": ["public.t"], "where": {"is_public": {"eq": True}}}}]


class Modes(HttpSinkTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.stop)

    def setUp(self):
        super().setUp()
        self.topic = f"{self.name}_db"
        self.url = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.topic}"
        self.cluster.run(f"CREATE DATABASE {self.topic}")
        self.sql("""CREATE TABLE t (id int PRIMARY KEY, is_public bool, note text, card text);
            INSERT INTO t VALUES (1, true, 'first', 'hidden'), (2, false, 'second', 'hidden')""")
        self.addCleanup(self.highwater, "connector", "delete", self.topic, "--drop-slot", check=False)

    def sql(self, statements):
        return self.cluster.run(statements, self.topic)

    def hook(self, path, *flags):
        url = f"{self.receiver.origin}/hooks/{path}"
        return self.server.run(["capture", self.url, "--count", "0", "--webhook", url, *flags])

    def remove_later(self, *names):
        for name in names:
            self.addCleanup(self.highwater, "connector", "delete", f"{self.topic}-{name}", check=False)

    def bodies(self, path):
        return b"".join(request.body for request in self.receiver.requests if path in request.path).decode()

    def test_a_second_webhook_for_events(self):
        self.remove_later("webhook", "greeter")
        self.assertEqual(self.hook("hidden-all").returncode, 0)
        self.wait("the rows arrive", lambda: "second" in self.bodies("hidden-all"))
        added = self.hook("events", "--webhook-name", "greeter", "--webhook-mode", "events")
        self.assertEqual(added.returncode, 0, added.stderr)
        self.assertNotIn("replaces", added.stderr)
        self.sql("ALTER TABLE t ADD level float DEFAULT random()")
        self.wait("the table is read again", lambda: self.bodies("hidden-all").count('"second"') > 1)
        self.sql("INSERT INTO t VALUES (3, true, 'fresh')")
        self.wait("both get the insert", lambda: all("fresh" in self.bodies(path) for path in ("all", "events")))
        self.assertNotRegex(self.bodies("events"), '"second"|snapshot_begin')
        replaced = self.hook("hidden-other")
        self.assertRegex(replaced.stderr, "replaces the URL.*--webhook-name")
        self.assertNotIn("hidden-", replaced.stdout + replaced.stderr)

    def test_a_copy_stays_equal(self):
        copy, rejected = {}, {"bad"}

        def respond(request):
            key = request.path.rsplit("/", 1)[1]
            if request.method == "DELETE":
                return 200 if copy.pop(key, None) else 404
            if key.isdigit():
                row = json.loads(request.body)
                if row["note"] in rejected:
                    return 422
                copy[key] = row["note"]
            return 200

        self.respond(respond)
        self.remove_later("webhook")
        settings = {
            "http.body": "row",
            "http.url.path": "/{key}",
            "http.rules": json.dumps(PUBLISHED),
            "http.masks": '[{"table": "public.t", "column": "card", "remove": true}]',
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "dead",
        }
        flags = ["--webhook-mode=copy", *(f"--webhook-set={key}={value}" for key, value in settings.items())]
        refused = self.hook("rows", *flags)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("REPLICA IDENTITY FULL", refused.stderr)
        self.sql("ALTER TABLE t REPLICA IDENTITY FULL")
        created = self.hook("rows", *flags)
        self.assertEqual(created.returncode, 0, created.stderr)
        self.wait("the selected row arrives", lambda: copy == {"1": "first"})
        self.sql("UPDATE t SET is_public = NOT is_public")
        self.wait("one row leaves and one enters", lambda: copy == {"2": "second"})

        sink = f"{self.topic}-webhook"
        self.sql("UPDATE t SET note = 'bad' WHERE id = 2; UPDATE t SET note = 'newer' WHERE id = 2")
        self.wait("the newer change arrives", lambda: copy == {"2": "newer"})
        letters = f"/highwater/v1/connectors/{sink}/dead-letters"
        [letter] = self.wait("the letter is written", lambda: self.server.rest("GET", letters)["dead_letters"])
        self.assertIn('public.t with key {"id":2}', letter["what"])
        rejected.clear()
        copy.clear()
        self.highwater("dead-letters", "replay", sink)
        self.wait("the replay sends the current row", lambda: copy == {"2": "newer"})

        self.sql("ALTER TABLE t RENAME TO u; INSERT INTO u VALUES (3, true, 'renamed', 'hidden')")
        self.wait("the rule follows the table", lambda: copy == {"2": "newer", "3": "renamed"})
        self.wait("the doctor warns", lambda: "was renamed to public.u" in self.highwater("doctor", check=False))
        self.highwater("connector", "restart", sink)
        self.sql("UPDATE u SET is_public = false WHERE id = 2")
        self.wait("the rule follows it after a restart", lambda: copy == {"3": "renamed"})
        self.assertNotRegex(self.bodies("rows"), "card|hidden")
