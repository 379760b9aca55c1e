"""S3 and REST catalogs: ordinary changes, and commits whose requests or responses go wrong."""

# suite: part=iceberg/production full

import functools
import itertools
import random
import shutil
import threading

from testing.e2e.iceberg.production import S3_KEYS, BucketTest, CatalogTest, ProductionTest, reference, seaweed
from testing.support import iceberg_readers as readers
from testing.support.iceberg_servers.gateway import Reply, Request
from testing.support.waiting import TIMEOUT, wait_until


def lose_response(request):
    request.forward()


def fail_after(request):
    request.forward()
    return Reply(502)


def fail_before(_request):
    return Reply(503)


def repeat(request):
    request.forward()
    return request.forward()


FAULTS = (lose_response, fail_after, fail_before, repeat)


class AnyTarget:
    def intercept_commit(self, table, fault):
        """Makes a change, and lets `fault` handle the table's next commit."""
        reached = threading.Event()

        def rule(request):
            if reached.is_set() or not self.is_commit(request, table):
                return request.forward()
            reached.set()
            return fault(request)

        self.gateway.rule = rule
        self.change()
        wait_until("the sink commits", reached.is_set)

    def test_changes_schema_changes_and_expiry(self):
        self.sql('CREATE TABLE "../é b" (id int PRIMARY KEY); INSERT INTO "../é b" VALUES (1)')
        self.replicate("--sink-set=iceberg.snapshot.max.count=5")
        self.assertEqual(self.rows("~2e~2e~2fé~20b"), [{"id": 1}])
        for alteration in ("ADD more int", "DROP more", "RENAME note TO remark", "ALTER id TYPE bigint"):
            self.sql(f"ALTER TABLE items {alteration}")
            for _ in range(3):
                self.change()
                self.assert_mirrored()
        table = readers.describe(self.address("items"), self.properties)
        self.assertEqual(table["columns"], {"id": "long", "n": "int", "remark": "string"})
        self.assertLess(len(table["snapshots"]), self.rounds)

    def test_a_commit_with_an_unknown_outcome_is_applied_once(self):
        self.replicate()
        for fault, table in itertools.product(FAULTS, ("events", "items")):
            self.intercept_commit(table, fault)
            self.assert_mirrored()
        self.change()
        self.assert_mirrored()

    def test_any_request_may_fail(self):
        chance = random.Random(1)
        self.gateway.rule = lambda request: (chance.choice(FAULTS) if chance.random() < 0.1 else Request.forward)(
            request
        )
        self.replicate()
        for _ in range(8):
            self.change()
            self.assert_mirrored()

    def test_a_commit_that_arrives_after_its_retry_changes_nothing(self):
        self.replicate()
        delayed = []
        self.intercept_commit("events", delayed.append)
        self.assert_mirrored()
        self.assertIn(delayed[0].forward().status, (409, 412))
        self.change()
        self.assert_mirrored()

    def test_a_commit_that_arrives_just_before_its_retry_is_applied_once(self):
        self.replicate()
        commits = []

        def rule(request):
            if self.is_commit(request, "events"):
                commits.append(request)
                if len(commits) == 1:
                    return Reply(504)
                if len(commits) == 2:
                    commits[0].forward()
            return request.forward()

        self.gateway.rule = rule
        for _ in range(2):
            self.change()
            self.assert_mirrored()

    def test_a_replaced_task_cannot_finish_its_commit(self):
        self.replicate("--sink-set=iceberg.request.timeout.ms=600000")
        released, replies = threading.Event(), []

        def stall(request):
            released.wait(TIMEOUT * 3)
            replies.append(request.forward())
            return replies[0]

        self.intercept_commit("events", stall)
        self.cli(["connector", "restart", self.sink])
        # On S3, this removes the version that the stalled commit is about to create.
        for _ in range(22):
            self.change()
            self.assert_mirrored()
        released.set()
        wait_until("the stalled commit has arrived", lambda: replies)
        self.assert_mirrored()
        self.change()
        self.assert_mirrored()

    def test_a_kill_between_a_commit_and_its_response(self):
        self.replicate()

        def kill(request):
            request.forward()
            self.server.kill()

        self.intercept_commit("events", kill)
        self.server.child.wait(TIMEOUT)
        self.server.start()
        self.replicate()
        self.assertTrue(self.equals_source("events", self.rows("events")))

    def test_an_outage_is_reported_and_ends_without_an_operator(self):
        self.replicate("--sink-set=iceberg.request.timeout.ms=2000")
        ended = threading.Event()
        self.gateway.rule = lambda request: ended.wait(TIMEOUT) and request.forward()
        self.change()
        status = functools.partial(self.server.run, ["connector", "show", self.sink])
        wait_until("the outage is reported", lambda: "within 2000 ms" in status().stdout, every=1, details=status)
        ended.set()
        self.assert_mirrored()

    def test_a_denied_commit_stops_the_sink_until_the_remedy_is_followed(self):
        self.replicate()
        self.gateway.rule = lambda request: Reply(403) if self.is_commit(request) else request.forward()
        self.change()
        error = self.assert_stops("ICEBERG_REJECTED", "403")
        self.gateway.rule = Request.forward
        self.follow_remedy(error)


class Bucket(AnyTarget, BucketTest):
    def test_a_large_file_is_uploaded_in_parts_and_read_in_ranges(self):
        self.sql("ALTER TABLE items ALTER note SET STORAGE EXTERNAL")
        self.replicate()
        # A round can end inside a snapshot, but not inside a transaction.
        self.sql("UPDATE items SET note = (SELECT string_agg(md5(id || '-' || k), '') FROM generate_series(1, 450) k)")
        self.assert_mirrored()
        self.cli(["connector", "restart", self.sink])
        self.change()
        self.assert_mirrored()
        self.assertTrue(any("partNumber=2" in request.path for request in self.gateway.requests))
        self.assertTrue(any("range" in request.headers for request in self.gateway.requests))

    def test_an_outage_in_the_middle_of_a_file_is_not_taken_for_damage(self):
        self.replicate("--sink-set=iceberg.failure.scope=task")
        self.sql("UPDATE items SET note = (SELECT string_agg(md5(id || '-' || k), '') FROM generate_series(1, 50) k)")
        self.assert_mirrored()
        self.stop_sink()
        shutil.rmtree(self.server.folder / "highwater-data/iceberg-indexes")
        # The footer is in a later block, so the first failing read is that of a page header.
        self.gateway.rule = lambda request: (
            Reply(503) if request.headers.get("range") == "bytes=0-524287" else request.forward()
        )
        self.change()
        self.cli(["connector", "resume", self.sink])
        status = functools.partial(self.server.run, ["connector", "show", self.sink])
        wait_until("the outage is reported", lambda: "with 503" in status().stdout, every=1, details=status)
        self.gateway.rule = Request.forward
        self.assert_mirrored()

    def test_verify_needs_only_read_access(self):
        self.replicate()
        self.stop_sink()
        self.gateway.rule = lambda request: request.forward() if request.method in ("GET", "HEAD") else Reply(403)
        verify = ["verify", self.source.url(), self.url, "--recheck=0s"]
        self.cli(verify)
        self.change()
        self.cli(verify, code=1)

    def test_a_server_without_conditional_writes_is_rejected(self):
        self.gateway.rule = lambda request: (
            Reply(200, b"", {"etag": "1"}) if request.method == "PUT" else request.forward()
        )
        self.assertIn("ignores If-None-Match", self.replicate(code=None))


class Catalog(AnyTarget, CatalogTest):
    def test_a_damaged_manifest_stops_the_sink_until_it_is_restored(self):
        self.replicate("--sink-set=iceberg.failure.scope=task")
        self.stop_sink()
        manifests = (reference().warehouse / self.name / "items/metadata").glob("*.avro")
        backup = {path: path.read_bytes() for path in manifests}
        for path, content in backup.items():
            path.write_bytes(content[:-20])
        self.change()
        self.cli(["connector", "resume", self.sink])
        error = self.assert_stops("ICEBERG_TABLE_INVALID", ".avro")
        for path, content in backup.items():
            path.write_bytes(content)
        self.follow_remedy(error)


class TableBucket(ProductionTest):
    """SeaweedFS's own catalog, whose buckets accept only certain file names."""

    def prepare_target(self):
        server = seaweed()
        server.create_table_bucket("tables")
        self.gateway = self.open_gateway(server.url)
        self.allowed_urls.append(server.catalog_url)
        self.url = f"iceberg:{server.catalog_url}?prefix=tables&sigv4=s3&endpoint={self.gateway.url}"
        self.secrets, self.properties = dict(S3_KEYS), server.reader_properties()

    def address(self, table):
        return seaweed().metadata_location("tables", self.name, table)

    def was_sent(self, method, part):
        return any(request.method == method and part in request.path for request in self.gateway.requests)

    def test_changes_a_repeated_snapshot_and_orphan_removal(self):
        self.replicate("--sink-set=iceberg.snapshot.max.count=5")
        self.sql("ALTER TABLE items ADD more int")
        self.cli(["snapshot", self.name, "public.items", "--wait"])
        for _ in range(6):
            self.change()
            self.assert_mirrored()
        wait_until("an orphan is removed", lambda: self.was_sent("DELETE", "/items/metadata/snap-"))
