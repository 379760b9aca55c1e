"""A webhook that replaces documents needs Oracle's unchanged large objects."""

# suite: full

from testing.e2e.oracle.tests.pipeline import PipelineTest
from testing.support.http_sink import Receiver


class WholeRows(PipelineTest):
    def test_inline_large_objects_are_rejected_until_they_are_reselected(self):
        receiver = self.enterContext(Receiver())
        self.server.stop()
        self.server.configure(f'worker.allowed_urls = ["{receiver.origin}"]')
        self.server.start()
        source = self.simulate(actions=60, actions_per_second=1_000, first_rows=5, quirks=["LobPieces"])
        self.create(source | {"cdc.lob.mode": "inline"})
        self.work()
        self.catch_up()

        sink = {"connector.class": "HttpSink", "topics": "cdc", "http.url": receiver.origin}
        sink |= {"http.mode": "copy", "http.body": "row"}
        self.assertIn("cdc.lob.mode=reselect", self.server.request("PUT", "/connectors/search/config", sink).body)

        self.rest("PATCH", "/config", {"cdc.lob.mode": "reselect"})
        self.server.rest("PUT", "/connectors/search/config", sink)
