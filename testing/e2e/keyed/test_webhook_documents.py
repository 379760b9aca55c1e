"""Documents at a webhook, compared with the database's own join."""

# suite: part=keyed/documents full

import base64
import hmac
import json

from testing.e2e.keyed.harness import SINK, canonical
from testing.e2e.keyed.joined import DOCUMENTS, JOIN, JoinedTest
from testing.support.http_sink import SECRET, Receiver


class DocumentReceiver:
    """Keeps the body of each PUT under its path, until a DELETE. It rejects a document with the word poison."""

    def __init__(self):
        self.server = Receiver()
        self.port = self.server.server_port
        self.erase()

    def erase(self):
        self.documents = {}
        self.status = 200
        self.server.reset()
        self.server.respond = self.respond

    def respond(self, request):
        if self.status != 200:
            return self.status
        if request.method == "DELETE":
            return 200 if self.documents.pop(request.path, None) else 404
        if b"poison" in request.body:
            return 422
        self.documents[request.path] = json.loads(request.body)
        return 200

    def allowed_url(self, _port):
        return f"{self.server.origin}/hooks"

    def destination(self, port):
        settings = {"http.headers.X-Token": "token-1", "http.retry.max.backoff.ms": 500}
        return {"url": self.allowed_url(port), "mode": "copy", "secret": SECRET, "settings": settings}

    def rows(self, table, base="/hooks"):
        return [row for path, row in dict(self.documents).items() if path.startswith(f"{base}/{table}/")]

    def stop(self):
        self.server.__exit__()


class Webhook(JoinedTest):
    start_store = DocumentReceiver

    def test_documents_equal_the_join_after_a_kill_and_a_lost_file(self):
        self.nest()
        self.equals_join()
        self.assertEqual(sorted(self.store.documents), [f"/hooks/orders/{key}" for key in (1, 2, 3)])

        self.sql("UPDATE customers SET name = 'Augusta' WHERE id = 1; DELETE FROM lines WHERE id = 10")
        self.server.kill()
        self.sql("UPDATE lines SET order_id = 3 WHERE id = 9; UPDATE products SET title = 'torch' WHERE id = 1")
        self.restart()
        self.each("UPDATE orders SET id = 30 WHERE id = 3")

        # The receiver stores order 4, but the sink dies before any answer.
        def store_without_confirming(request):
            self.store.respond(request)
            return 503

        self.store.server.respond = store_without_confirming
        self.each("INSERT INTO orders VALUES (4, 1, 'unconfirmed')")
        self.server.kill()
        self.store.server.respond = self.store.respond
        self.row_file().unlink()
        self.sql("DELETE FROM orders WHERE id IN (2, 4)")
        self.restart()
        self.equals_join()

        request = self.store.server.requests[0]
        signed = f"{request.headers['webhook-id']}.{request.headers['webhook-timestamp']}.".encode() + request.body
        signature = hmac.digest(base64.b64decode(SECRET.removeprefix("whsec_")), signed, "sha256")
        self.assertEqual(request.headers["webhook-signature"], f"v1,{base64.b64encode(signature).decode()}")
        self.assertEqual((request.method, request.headers["x-token"]), ("PUT", "token-1"))

    def test_a_rejected_document_is_deleted_and_an_outage_loses_nothing(self):
        self.nest()
        self.equals_join()

        self.each("UPDATE customers SET name = 'poison' WHERE id = 2", select=f"{JOIN} WHERE id <> 2")
        self.reports("the receiver has rejected it")
        self.assertIn("422", self.highwater("webhook", "attempts", SINK))
        self.each("UPDATE customers SET name = 'Grace' WHERE id = 2")

        self.store.status = 503
        self.sql("UPDATE products SET title = 'torch'; DELETE FROM orders WHERE id = 3")
        self.reports("keeps failing")
        self.store.status = 200
        self.equals_join()

    def test_a_refused_request_holds_back_only_its_document(self):
        self.nest()
        self.equals_join()

        refused = {"/hooks/orders/2": 422, "/hooks/orders/3": 500}
        self.store.server.respond = lambda request: refused.get(request.path) or self.store.respond(request)
        self.sql("DELETE FROM orders WHERE id IN (2, 3)")
        self.reports("does not accept the row")
        self.sql("INSERT INTO orders VALUES (4, 1, 'later')")
        self.eventually("the next order arrives", lambda: "/hooks/orders/4" in self.store.documents)

        refused.clear()
        self.equals_join()

    def test_another_path_gets_all_documents(self):
        self.nest()
        self.equals_join()
        self.export_has_empty_plan()

        self.nest({"http.url.path": "/v2/{table}/{key.id}"})
        expected = canonical(self.query(JOIN))
        self.eventually("all are sent", lambda: canonical(self.store.rows("orders", "/hooks/v2")) == expected)

        done = self.server.run(["pipeline", "verify", "shop"])
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("a webhook cannot be verified", done.stdout + done.stderr)

    def test_a_new_mask_replaces_the_documents(self):
        self.nest()
        self.equals_join()
        self.assertRegex(self.highwater("pipeline", "show", "shop"), r"store +webhook ")

        self.nest(mask={"customers.card": {"constant": "none"}})
        self.equals_join(JOIN.replace("FROM customers c", "FROM (SELECT id, name, 'none' AS card FROM customers) c"))

    def test_a_test_and_a_sample_reach_the_receiver_and_a_removal_takes_the_keys(self):
        self.nest()
        self.equals_join()
        self.highwater("webhook", "test", SINK)
        self.assertEqual(self.store.server.requests[-1].headers["highwater-operation"], "test")
        self.highwater("webhook", "sample", SINK, "orders", '{"id": 77}')
        self.assertEqual(self.store.documents["/hooks/orders/77"], {"id": 77})

        self.assertIn("highwater-documents-", str(self.traces()))
        self.highwater("pipeline", "delete", "shop", "--yes")
        self.assertEqual(self.traces(), [])
        self.assertIn("/hooks/orders/1", self.store.documents)

    def test_no_delete_is_lost_while_the_path_names_a_renamed_key_column(self):
        self.nest({"http.url.path": "/{table}/{key.id}"})
        self.equals_join()
        self.sql("ALTER TABLE orders RENAME id TO number; DELETE FROM orders WHERE number = 2")
        self.reports("a segment {key.COLUMN} for each of number")

        self.nest({"http.url.path": "/{table}/{key.number}"})
        self.equals_join(JOIN.replace("order_id = o.id", "order_id = o.number"))

    def test_a_stopped_root_loses_documents_that_have_a_hidden_column(self):
        self.nest()
        self.equals_join()
        self.sql("ALTER TABLE lines DROP order_id")
        self.reports("needs column order_id")

        self.server.rest("PATCH", f"/connectors/{SINK}/config", {"column.exclude.list": r"public\.customers\.card"})
        self.reports("had column card of public.customers")
        self.assertEqual(self.store.documents, {})
        self.assertNotIn(b"CARD-", self.row_file().read_bytes())

    def test_the_plan_names_what_cannot_work(self):
        elsewhere = f"{self.store.server.origin}/other"
        for keys, reason in [
            ({"mode": "events"}, "documents needs mode: copy"),
            ({"batch": {"size": 10}}, "cannot be sent in batches"),
            ({"format": "simple"}, "documents have no format"),
            ({"settings": {"http.url.path": "/{table}"}}, "must have {key}"),
            ({"settings": {"http.method": "PATCH"}}, "http.method"),
            ({"settings": {"http.body": "record"}}, "http.body"),
            ({"settings": {"http.delete.url": elsewhere}}, "worker.allowed_urls"),
            ({"url": elsewhere}, "worker.allowed_urls"),
            ({"documents": {"orders": {"customer": {"one": "customers", "by": "buyer"}}}}, "buyer"),
            (
                {
                    "documents": {
                        "orders": DOCUMENTS["orders"],
                        "lines": {"order": {"one": "orders", "by": "order_id"}},
                    },
                    "settings": {"http.url.path": "/{key}"},
                },
                "could replace each other",
            ),
        ]:
            with self.subTest(reason):
                self.assertIn(reason, self.refusal(**{"documents": DOCUMENTS} | keys))
        self.assertEqual(self.store.server.requests, [])
