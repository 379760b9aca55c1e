"""Documents on the search servers, which must find them by their nested fields."""

# suite: part=keyed/searched-documents full

from testing.e2e.keyed.joined import JoinedTest
from testing.e2e.keyed.meilisearch_store import MeilisearchStore, index_of
from testing.e2e.keyed.opensearch_store import OpenSearchStore


class Search(JoinedTest):
    """A subclass has `find`, which returns the ids of the orders that have a product with this title."""

    def check(self):
        self.nest()
        self.equals_join()
        self.assertEqual(sorted(self.find("lamp")), [1, 2])

        self.each("UPDATE products SET title = 'torch' WHERE id = 1; DELETE FROM lines WHERE id = 11")
        self.assertEqual([self.find("lamp"), self.find("torch")], [[], [1]])
        self.assertEqual([name for name in self.store.index_names() if "lines" in name or "customers" in name], [])
        self.verify()

        # This replaces the index.
        self.each("ALTER TABLE products DROP title; DELETE FROM orders WHERE id = 2")
        self.assertEqual(self.find("torch"), [])
        self.verify()


class OpenSearch(Search):
    start_store = OpenSearchStore

    def find(self, title):
        return [it["id"] for it in self.store.search("shop_orders", {"match": {"lines.product.title": title}})]

    def test_nested_fields_are_searchable(self):
        self.check()


class Meilisearch(Search):
    start_store = MeilisearchStore

    def find(self, title):
        return [it["id"] for it in self.store.server.call("POST", f"{index_of('orders')}/search", {"q": title})["hits"]]

    def test_nested_fields_are_searchable(self):
        self.check()
