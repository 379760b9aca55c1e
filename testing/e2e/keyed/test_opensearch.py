"""The shared scenarios on OpenSearch, and its mappings and logins. All share one server."""

# suite: part=keyed/opensearch full

import base64
import http.server
import threading

from testing.e2e.keyed import lifecycle_scenarios, scenarios, search_scenarios
from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.opensearch_store import OpenSearchStore

FIELD_LIMIT = "index.mapping.total_fields.limit"


class MainPath(scenarios.MainPath):
    start_store = OpenSearchStore


class Changes(scenarios.Changes):
    start_store = OpenSearchStore


class Faults(scenarios.Faults):
    start_store = OpenSearchStore


class Operations(scenarios.Operations):
    start_store = OpenSearchStore


class Lifecycle(lifecycle_scenarios.Lifecycle):
    start_store = OpenSearchStore


class Settings(search_scenarios.Settings):
    start_store = OpenSearchStore

    def configure(self, table):
        call = self.store.server.call
        call("PUT", f"/shop_{table}/_settings", {"refresh_interval": "7s"})
        call("PUT", f"/shop_{table}/_mapping", {"properties": {"remark": {"type": "alias", "path": "note"}}})
        (index,) = call("GET", f"/shop_{table}")
        call("PUT", f"/{index}/_alias/first_order", {"filter": {"term": {"id": 1}}})

    def is_configured(self, table):
        (index,) = self.store.server.call("GET", f"/shop_{table}").values()
        return (
            index["settings"]["index"].get("refresh_interval") == "7s" and "remark" in index["mappings"]["properties"]
        )

    def test_an_alias_follows_a_renamed_table(self):
        self.start()
        self.sql("ALTER TABLE orders RENAME TO sales; UPDATE sales SET note = 'new'; INSERT INTO sales VALUES (2)")
        expected = [{"id": 1, "note": "new"}]
        self.eventually("the alias has the change", lambda: self.store.search("first_order") == expected)


class IngestPipelines(KeyedTest):
    start_store = OpenSearchStore

    def define(self, *processors):
        self.store.server.call("PUT", "/_ingest/pipeline/tidy", {"processors": processors})

    def start(self, *processors, **keys):
        self.define(*processors)
        self.store.server.call("PUT", "/shop_orders", {"settings": {"index.default_pipeline": "tidy"}})
        self.deliver(**keys)
        self.eventually("the order arrives", lambda: self.store.rows("orders"))

    def notes(self):
        return {row["id"]: row["note"] for row in self.store.rows("orders")}

    def check_outages(self, **keys):
        self.start(**keys)
        for note, processor, cause in (
            ("missing", None, "does not exist"),
            ("broken", {"script": {"source": "ctx.absent.length()"}}, "script_exception"),
            ("failing", {"fail": {"message": "down"}}, "fail_processor_exception"),
            ("unfit", {"set": {"field": "note", "value": {"a": 1}}}, "mapper_parsing_exception"),
        ):
            earlier = self.notes()
            if processor:
                self.define(processor)
            else:
                self.store.server.call("DELETE", "/_ingest/pipeline/tidy")
            self.sql(f"UPDATE orders SET note = '{note}'")
            self.reports(cause)
            self.assertEqual(self.notes(), earlier)
            self.define()
            self.eventually("the write arrives", lambda note=note: self.notes() == {1: note})
        self.verify()

    def test_a_missing_or_broken_pipeline_deletes_nothing(self):
        self.check_outages()

    def test_a_missing_or_broken_pipeline_deletes_no_joined_document(self):
        self.check_outages(documents={"orders": {"customer": {"one": "customers", "by": "id"}}})

    def test_one_failing_row_holds_up_no_other(self):
        fail = {"fail": {"if": "ctx.note == 'bad'", "message": "no"}}
        self.start(fail, {"trim": {"field": "note"}})
        self.sql("INSERT INTO orders VALUES (4711, 'bad')")
        self.reports("4711")
        self.sql("INSERT INTO orders VALUES (4712, NULL)")
        self.reports("4712")
        self.sql("INSERT INTO orders VALUES (2, 'good')")
        self.eventually("the good row arrives", lambda: self.notes() == {1: "old order", 2: "good"})

    def test_a_row_beyond_the_limit_on_fields_arrives_once_that_is_raised(self):
        mappings = {"properties": {"extras": {"type": "object"}}}
        self.store.server.call("PUT", "/shop_orders", {"settings": {FIELD_LIMIT: 6}, "mappings": mappings})
        self.sql("ALTER TABLE orders ADD extras jsonb")
        self.deliver()
        self.mirrors("orders")
        self.sql("""UPDATE orders SET extras = '{"a": 1, "b": 2, "c": 3, "d": 4}'""")
        self.reports("the write is retried")
        self.assertEqual(self.notes(), {1: "old order"})
        self.store.server.call("PUT", "/shop_orders/_settings", {FIELD_LIMIT: 60})
        self.mirrors("orders")

    def test_a_pipeline_never_gets_its_own_output(self):
        self.sql(scenarios.LONG_VALUES + "; DELETE FROM orders WHERE id <> 2")
        body = self.sql("SELECT body FROM orders")
        self.start({"rename": {"field": "body", "target_field": "text"}}, {"script": {"source": "ctx.note += '!'"}})
        self.sql("ALTER TABLE orders ADD level int; UPDATE orders SET note = 'changed'")
        self.has("orders", [{"id": 2, "note": "changed!", "text": body, "level": None}])
        self.sql("ALTER TABLE orders RENAME level TO rank")
        self.has("orders", [{"id": 2, "note": "changed!", "text": body, "rank": None}])


class DenyingGateway(http.server.BaseHTTPRequestHandler):
    """Records each login, and rejects it. The tests' OpenSearch has no security plugin."""

    def do_GET(self):
        self.server.logins.append(self.headers["Authorization"])
        self.send_error(401)

    def log_message(self, *_):
        pass


class Indexes(search_scenarios.Indexes):
    start_store = OpenSearchStore
    page = "opensearch.md"

    def call(self, method, path, body=None):
        return self.store.server.call(method, path, body)

    def find(self, index, words):
        return self.matches(index, {"multi_match": {"query": words}})

    def matches(self, index, query):
        return sorted(row["id"] for row in self.store.search(index, query))

    def count(self, index):
        # The pattern would also count a replacement with a similar name.
        path = f"/{index}*/_count"
        status, found = self.store.server.request("GET", path)
        # A search that outlasts the moved alias can lose its index.
        is_complete = status == 200 and not found["_shards"]["failed"]
        return (found if is_complete else self.call("GET", path))["count"]

    def delete_index(self, index):
        for name in self.call("GET", f"/{index}"):
            self.call("DELETE", f"/{name}")

    def stored(self, index, key):
        return self.call("GET", f"/{index}/_doc/{key}")

    def definition(self, index):
        (found,) = self.call("GET", f"/{index}?flat_settings=true").values()
        return found

    def test_a_template_and_later_changes_outlive_a_rebuild(self):
        analysis = {"analyzer": {"stems": {"tokenizer": "standard", "filter": ["porter_stem"]}}}
        template = {
            "settings": {"number_of_shards": 2, "analysis": analysis, "translog.durability": "async"},
            "mappings": {"_meta": {"team": "web"}, "properties": {"note": {"type": "text", "analyzer": "stems"}}},
            "aliases": {"first_order": {"filter": {"term": {"id": 1}}}},
        }
        self.call("PUT", "/_index_template/orders", {"index_patterns": ["shop_orders"], "template": template})
        self.addCleanup(self.call, "DELETE", "/_index_template/orders")
        self.sql("ALTER TABLE orders ADD level int; INSERT INTO orders VALUES (2, 'running', 3)")
        self.deliver()
        self.mirrors("orders")
        self.call("PUT", "/shop_orders/_settings", {"refresh_interval": "7s"})

        for change in "level TYPE text USING 'very high'", "level TYPE date USING '2024-02-29'":
            self.sql(f"ALTER TABLE orders ALTER {change}; UPDATE orders SET id = id")
            self.mirrors("orders")
        self.assertEqual(self.matches("shop_orders", {"match": {"note": "runs"}}), [2])
        self.assertEqual(self.matches("shop_orders", {"range": {"level": {"gte": "2024-01-01||+1M"}}}), [1, 2])
        self.assertEqual(self.matches("first_order", None), [1])
        found = self.definition("shop_orders")
        self.assertEqual(found["mappings"]["_meta"]["team"], "web")
        self.assertEqual(
            [found["settings"][f"index.{it}"] for it in ("number_of_shards", "refresh_interval")], ["2", "7s"]
        )
        self.verify()

    def test_json_is_searchable_where_the_user_maps_it(self):
        self.call("PUT", "/shop_orders", {"mappings": {"properties": {"lines": {"type": "nested"}}}})
        self.sql("""ALTER TABLE orders ADD lines jsonb; UPDATE orders SET lines = '[{"product": {"name": "lamp"}}]'""")
        self.deliver()
        self.mirrors("orders")
        query = {"nested": {"path": "lines", "query": {"match": {"lines.product.name": "lamp"}}}}
        self.assertEqual(self.matches("shop_orders", query), [1])

        self.sql("DROP TABLE orders")
        self.has("orders", [])
        self.assertIn("shop_orders", self.store.index_names())

    def test_an_index_without_whole_documents_and_a_reserved_column_stop_alone(self):
        self.call("PUT", "/shop_orders", {"mappings": {"_source": {"excludes": ["note"]}}})
        self.deliver()
        self.reports("does not keep whole documents")
        self.mirrors("salaries")
        self.sql(
            "ALTER TABLE salaries ADD _id text; INSERT INTO salaries VALUES (2); UPDATE customers SET name = 'Grace'"
        )
        self.reports("_id")
        self.mirrors("customers")

        self.delete_index("shop_orders")
        self.deliver(rename={"salaries._id": "code"})
        self.mirrors("orders")
        self.eventually(
            "the renamed column arrives",
            lambda: [*map(list, self.store.rows("salaries"))] == [["id", "amount", "code"]] * 2,
        )

    def test_blocked_writes_are_retried(self):
        self.deliver()
        self.mirrors("orders")
        self.call("PUT", "/shop_orders/_settings", {"index.blocks.write": True})
        self.sql("UPDATE orders SET note = 'blocked'")
        self.reports("cluster_block_exception")
        self.call("PUT", "/shop_orders/_settings", {"index.blocks.write": None})
        self.mirrors("orders")
        self.verify()

    def test_elasticsearch_urls_and_both_logins(self):
        self.deliver(url=f"elasticsearch:http://127.0.0.1:{self.port}")
        self.mirrors("orders")
        self.export_has_empty_plan()

        gateway = http.server.ThreadingHTTPServer(("127.0.0.1", 0), DenyingGateway)
        gateway.logins = []
        threading.Thread(target=gateway.serve_forever, daemon=True).start()
        self.addCleanup(gateway.server_close)
        self.addCleanup(gateway.shutdown)
        self.allow(f"http://127.0.0.1:{gateway.server_port}", self.store.allowed_url(self.port))
        for user, header in (
            ("", "ApiKey s3cret:ü"),
            ("feed@", f"Basic {base64.b64encode('feed:s3cret:ü'.encode()).decode()}"),
        ):
            url = f"elasticsearch:http://{user}127.0.0.1:{gateway.server_port}"
            self.write({"other": self.destination(url=url, password="s3cret:ü")})
            done = self.server.run(["pipeline", "plan", self.file])
            self.assertIn("401", done.stdout + done.stderr)
            self.assertNotIn("s3cret:", done.stdout + done.stderr)
            self.assertEqual(gateway.logins.pop().encode("latin-1").decode(), header)
