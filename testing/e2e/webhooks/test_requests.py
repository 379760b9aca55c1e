"""Batches, the URLs of deletes, and the means to debug a webhook, all from a pipeline file."""

# suite: full

import json

from testing.e2e.pipelines.shop import ShopTest
from testing.support.http_sink import Receiver, Response
from testing.support.waiting import wait_until


class Requests(ShopTest):
    def setUp(self):
        super().setUp()
        self.serve()

    def describe(self, **members):
        hook = {"url": f"{self.receiver.origin}/hooks", "mode": "events"}
        self.write({"hook": hook | members})

    def requests(self):
        return [it for it in list(self.receiver.requests) if it.headers.get("highwater-operation") != "test"]

    def arrived(self, text):
        wait_until(f"{text} arrives", lambda: text in self.sent())

    def attempts(self):
        return json.loads(self.highwater("webhook", "attempts", "shop-hook", "--output", "json"))["attempts"]

    def test_a_batch_waits_to_fill_and_has_one_table_of_a_path(self):
        self.describe(format="simple", batch={"size": 3, "wait": "60s"}, settings={"http.url.path": "/{table}"})
        self.apply()
        self.assertIn("batch: {size: 3, wait: 60000ms}", self.export_has_empty_plan())
        for number in range(2, 5):
            self.sql(f"INSERT INTO orders VALUES ({number}, 'order {number}')")
        self.arrived("order 4")
        self.assertEqual([(it.path, len(it.records)) for it in self.requests()], [("/hooks/orders", 3)])

        self.describe(format="simple", batch={"size": 3, "wait": "100ms"}, settings={"http.url.path": "/{table}"})
        self.apply()
        self.sql("INSERT INTO orders VALUES (5, 'order 5'); INSERT INTO customers VALUES (2, 'Grace')")
        self.arrived("order 5")
        self.arrived("Grace")
        for request in self.requests():
            self.assertIsInstance(json.loads(request.body), list)
            self.assertEqual({f"/hooks/{it['table']}" for it in request.records}, {request.path})

        for settings, cause in [({"http.url.path": "/{key}"}, "have a key"), ({"http.body": "row"}, "its operation")]:
            self.describe(batch={"size": 3}, settings=settings)
            refused = self.server.run(["pipeline", "plan", self.file])
            self.assertRegex(refused.stdout + refused.stderr, rf"(?s)line \d+.*{cause}")

    def test_a_delete_of_a_collection_needs_consent_for_each_url(self):
        settings = {"http.body": "row", "http.method": "PATCH"}
        self.describe(mode="copy", settings=settings)
        self.assertIn("whole collection", self.apply(code=3))
        self.assertEqual(self.server.rest("GET", "/connectors"), [])

        self.apply("--yes")
        self.sql("INSERT INTO orders VALUES (2, 'brief'); DELETE FROM orders WHERE id = 2")
        wait_until(
            "the delete arrives", lambda: ("DELETE", "/hooks") in [(it.method, it.path) for it in self.requests()]
        )
        self.assertIn("No changes", self.highwater("pipeline", "plan", self.file))
        self.export_has_empty_plan()

        self.describe(mode="copy", settings=settings | {"http.delete.url.path": "/{table}"})
        self.assertIn("whole collection", self.apply(code=3))

        with Receiver() as other:
            self.describe(mode="copy", settings=settings | {"http.delete.url": other.origin})
            refused = self.server.run(["pipeline", "apply", self.file, "--yes"])
            self.assertIn("worker.allowed_urls", refused.stdout + refused.stderr)

        settings |= {"http.delete.url": f"{self.receiver.origin}/gone", "http.delete.url.path": "/{key}"}
        self.describe(mode="copy", settings=settings)
        self.apply()
        self.assertNotIn("http.delete.method", self.server.rest("GET", "/connectors/shop-hook/config"))
        self.sql("UPDATE orders SET id = 7, note = 'moved'")
        self.arrived("moved")
        latest = [(it.method, it.path) for it in self.requests()[-2:]]
        self.assertEqual(latest, [("DELETE", "/gone/1"), ("PATCH", "/hooks")])

        wait_until("the attempts are listed", self.attempts)
        self.assertEqual({it["can_resend"] for it in self.attempts()}, {False})

    def test_an_attempt_shows_its_masked_body_and_is_sent_again(self):
        self.receiver.respond = lambda _: Response(200, body=[b"thanks"])
        self.describe(format="simple", exclude_columns=["customers.card"], settings={"http.url.path": "/{table}"})
        self.apply()
        self.sql("INSERT INTO customers VALUES (2, 'Grace', 'CARD-2')")
        wait_until("the attempt is listed", lambda: "Grace" in str(self.attempts()))
        [attempt] = [it for it in self.attempts() if "Grace" in it["body"]]
        first = self.requests()[-1]
        self.assertEqual((attempt["rows"][0]["operation"], attempt["response"]), ("insert", "thanks"))
        self.assertEqual(attempt["body"], first.body.decode())
        self.assertNotIn("CARD-2", str(attempt))

        self.highwater("webhook", "resend", "shop-hook", attempt["id"])
        again = self.requests()[-1]
        self.assertEqual((again.path, again.body), (first.path, first.body))
        self.assertEqual((again.headers["webhook-id"], again.headers["highwater-replay"]), (attempt["id"], "true"))
        self.highwater("webhook", "resend", "shop-hook", "msg_unknown", code=2)

        self.highwater("webhook", "sample", "shop-hook", "public.orders", '{"id": 9, "note": "made up"}')
        sample = self.requests()[-1]
        self.assertEqual((sample.path, sample.headers["highwater-sample"]), ("/hooks/orders", "true"))
        self.assertEqual((sample.records[0]["key"], sample.records[0]["row"]["note"]), ({"id": 9}, "made up"))
