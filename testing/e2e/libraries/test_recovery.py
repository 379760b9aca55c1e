"""When the libraries connect again, and where they begin."""


import threading
import time
import unittest

from testing.e2e.libraries.driver import in_each
from highwater_client import Checkpoint, Error, Scope, SqliteStore
from highwater_client._backoff import Backoff
from highwater_client.errors import lost
from testing.e2e.libraries.scripted import Scripted, change, chunks, ending, heartbeat


class Recovery:
    def test_a_connection_begins_at_what_was_stored(self):
        halves = chunks(change("3"), 30)
        server = Scripted(self, [[change("a+/ &")], [change("2")]], [[heartbeat(pos="h")], halves[:1]], [halves])
        probe = self.probe(server.url)
        probe.take()
        probe.ask("next")  # and not committed
        probe.take()
        self.assertEqual(probe.take()["committed"], "h")
        self.assertEqual(server.begins(), ["earliest", "a+/ &", "h"])

    def test_a_snapshot_is_requested_until_a_position_is_stored_and_the_shard_always(self):
        server = Scripted(self, (503, {"code": "snapshot_pending"}), [[heartbeat()]], [[change("1")]], [[change("2")]])
        probe = self.probe(server.url, begin="snapshot", shard="1/3")
        probe.take()
        self.assertFalse(probe.take()["history_incomplete"])
        self.assertEqual(server.begins(), ["snapshot", "snapshot", "snapshot", "1"])
        self.assertEqual({query["shard"] for query in server.queries}, {"1/3"})

    def test_what_may_pass_is_tried_again(self):
        endings = [[ending("client_slow", "now")]], [[ending("not_known_yet", "later")]]
        server = Scripted(self, (503, {}), (502, "a proxy's"), (429, {}), [], *endings, [[change("1")]])
        self.assertEqual(self.probe(server.url).take()["retries"], 6)

    def test_a_final_ending_comes_behind_its_changes_and_once(self):
        server = Scripted(self, [[change("1"), ending("consumer_fenced", "never")]])
        probe = self.probe(server.url)
        self.assertEqual((probe.take()["pos"], probe.error()), ("1", "consumer_fenced"))
        self.assertEqual([(it["consumer"], it["onGone"]) for it in server.queries], [(self.name, "fail")])

    def test_a_position_that_is_gone_is_final_and_tells_what_is_kept(self):
        body = {"code": "position_gone", "positions": {"oldest": {"pos": "1", "time": "noon"}, "newest": None}}
        answer = self.probe(Scripted(self, (410, body)).url).ask("next")
        self.assertEqual(answer, {"error": "position_gone", "oldest": "noon"})

    def test_a_log_that_is_behind_is_asked_a_few_times(self):
        server = Scripted(self, *[(409, {"code": "ahead_of_log"})] * 9)
        self.assertEqual((self.probe(server.url).error(), len(server.queries)), ("ahead_of_log", 4))

    def test_there_is_no_second_now_even_in_another_process(self):
        server = Scripted(self, (503, {}), [[heartbeat()]], [[change("1")]])
        for _ in range(2):
            self.assertEqual(self.probe(server.url, begin="now").error(), "position_unknown")
        self.probe(server.url).take()
        self.assertEqual(server.begins(), ["now", "now", "earliest"])

    def test_a_quiet_server_is_borne_and_one_that_does_not_answer_is_left(self):
        left = threading.Event()

        def freeze(socket):
            with socket.protocol_mutex:
                left.wait()

        server = Scripted(self, [lambda _: time.sleep(6.2), [change("1")], freeze], [[change("2")]])
        probe = self.probe(server.url, silence=6)
        self.addCleanup(left.set)
        self.assertEqual([probe.take()["pos"], probe.take()["pos"]], ["1", "2"])

    def test_an_emptied_file_is_no_first_run(self):
        (self.folder / f"{self.name}@shop.pos").touch()
        self.assertEqual(self.probe("ws://127.0.0.1:1", place=self.folder).error(), "store_failed")


Rust, Python, TypeScript, Asyncio = in_each(Recovery)


class Sqlite(unittest.TestCase):
    def test_no_checkpoint_is_saved_of_a_transaction_that_was_rolled_back(self):
        store, scope = SqliteStore(":memory:"), Scope("shop", "billing")
        store.enrol(scope)
        checkpoint = Checkpoint(scope=scope, previous="", pos="1")
        with self.assertRaisesRegex(Error, "rolled back"), store.transaction(checkpoint) as connection:
            connection.execute("ROLLBACK")
        self.assertEqual(store.load(scope), "")


class Waits(unittest.TestCase):
    def test_they_double_up_to_the_cap_and_differ(self):
        backoff = Backoff()
        shares = {backoff.after(lost(""), 1) / longest for longest in [0.1, 0.2, 0.4, 0.8] + [1] * 2000}
        self.assertTrue(0.5 <= min(shares) < max(shares) <= 1)
