"""Follows the remedies of the errors that the search sinks share, on Meilisearch."""

# suite: part=remedies/search-sinks full

from testing.e2e.destinations.destination_test import DestinationTest
from testing.e2e.keyed.meilisearch_store import MeilisearchStore
from testing.support.search import Meilisearch


class Remedies(DestinationTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.store = MeilisearchStore()
        cls.addClassCleanup(cls.store.stop)
        cls.url = cls.store.allowed_url(cls.store.port)
        cls.serve(f'worker.allowed_urls = ["{cls.url}"]')

    def setUp(self):
        super().setUp()
        self.store.erase()
        self.last_id = 0

    def config(self):
        return super().config() | {
            "connector.class": "MeilisearchSink",
            "store.url": f"meilisearch:{self.url}",
            "store.password": Meilisearch.KEY,
            "meilisearch.indexes": "shop_{table}",
            "errors.retry.delay.max.ms": "300",
        }

    def insert(self, note):
        self.last_id += 1
        self.trail.insert("t", id=self.last_id, note=note)

    def delivered(self):
        return str(self.store.rows("t"))

    def test_an_outage(self):
        self.start()
        self.store.server.kill()
        self.insert("waiting")
        self.recover("SEARCH_INTERRUPTED", "server runs", self.store.server.restart)

    def test_a_wrong_key(self):
        self.create({"store.password": "wrong-s3cret"})
        self.recover("SEARCH_ACCESS_DENIED", "password", patch={"store.password": Meilisearch.KEY})

    def test_an_unreadable_record(self):
        self.start()
        self.produce(self.topic, "not JSON")
        self.recover("SEARCH_REJECTED", patch={"errors.tolerance": "all"})

    def test_a_position_beyond_the_log(self):
        self.start()
        self.stop()
        self.move_offset(100)
        self.recover("SEARCH_POSITION_LOST")
