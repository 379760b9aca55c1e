"""Follows the remedy of the error that only a webhook with documents has."""

# suite: part=remedies/document-webhook full

import json

from testing.e2e.destinations.destination_test import DestinationTest
from testing.support.http_sink import SECRET, Receiver


class Remedies(DestinationTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.receiver = cls.enterClassContext(Receiver())
        cls.serve(f'worker.allowed_urls = ["{cls.receiver.origin}"]')
        cls.last_id = 0

    def config(self):
        # This trail has no snapshots, for which documents would wait. So the rows are those of a plain table.
        documents = {"public.staff": {"boss": {"one": "public.staff", "by": ["boss_id"]}}}
        return super().config() | {
            "connector.class": "DocumentWebhookSink",
            "store.url": f"webhook:{self.receiver.origin}",
            "http.signing.secrets": SECRET,
            "documents": json.dumps(documents),
        }

    def insert(self, note):
        self.last_id += 1
        self.trail.insert("t", id=self.last_id, note=note)

    def delivered(self):
        return str(self.receiver.accepted())

    def test_a_position_beyond_the_log(self):
        self.start()
        self.stop()
        self.move_offset(100)
        self.recover("HTTP_SINK_POSITION_LOST")
