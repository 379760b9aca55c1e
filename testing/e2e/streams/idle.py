"""A quiet stream behind a proxy that cuts idle connections. HW_SECONDS: so long, with a time-out of a minute."""

import contextlib
import os
import select
import socket
import threading

from testing.e2e.streams.served import Served, connect, ids, only, read, records
from testing.support.websocket import Closed

SECONDS = int(os.environ.get("HW_SECONDS", "0"))
TIMEOUT, EVERY, BEATS = (60, 30, SECONDS // 30 + 1) if SECONDS else (5, 1, 10)


class Proxy:
    """Passes one connection on, until nothing has moved for `timeout` seconds."""

    def __init__(self, target, timeout):
        listener = socket.create_server(("127.0.0.1", 0))
        self.host = f"127.0.0.1:{listener.getsockname()[1]}"
        self.timed_out = False
        threading.Thread(target=self._relay, args=(listener, target.split(":"), timeout), daemon=True).start()

    def _relay(self, listener, target, timeout):
        with listener, listener.accept()[0] as near, socket.create_connection(target) as far:
            with contextlib.suppress(ConnectionError):
                while ready := select.select([near, far], [], [], timeout)[0]:
                    if not (data := ready[0].recv(65536)):
                        return
                    (far if ready[0] is near else near).sendall(data)
                self.timed_out = True


class Idle(Served):
    """Nothing is written while the client waits."""

    def test_heartbeats_keep_the_connection_and_their_position_is_good(self):
        self.trail.write([0])
        with connect(Proxy(self.server.http, TIMEOUT).host, "shop", f"heartbeat={EVERY}") as connection:
            coming = records(connection)
            beats = [next(only("HEARTBEAT", coming)) for _ in range(BEATS)]
            self.trail.write([1])
            self.assertEqual(next(only("INSERT", coming))["after"]["id"], 1)
        self.assertEqual(beats[-1]["lag"], "0")
        self.assertEqual(ids(read(self.server, "shop", beats[-1]["pos"])), [1])

    def test_without_them_a_proxy_cuts_between_two_pings(self):
        proxy = Proxy(self.server.http, 5)
        with connect(proxy.host, "shop") as connection, self.assertRaisesRegex(Closed, "without a close frame"):
            next(only("HEARTBEAT", records(connection)))
        self.assertTrue(proxy.timed_out)
