"""A server that says what a test tells it to, and the records to tell it with."""

import json
import threading
from contextlib import suppress
from urllib.parse import parse_qsl, urlsplit

from highwater_client.exact_json import dumps
from websockets import ConnectionClosed
from websockets.sync.server import serve


class Scripted:
    """Each connection is `(status, body)`, or a list of messages and of functions of the socket, and then closed."""

    def __init__(self, test, *connections):
        self.connections, self.queries = iter(connections), []
        server = test.enterContext(serve(self._play, "127.0.0.1", 0, process_request=self._admit, close_timeout=60))
        self.url = f"ws://127.0.0.1:{server.socket.getsockname()[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def begins(self):
        """Where each connection began."""
        return [query["begin"] for query in self.queries]

    def _admit(self, socket, request):
        self.queries.append(dict(parse_qsl(urlsplit(request.path).query)))
        socket.script = next(self.connections, (400, {"code": "script_over"}))
        if isinstance(socket.script, tuple):
            return socket.respond(socket.script[0], json.dumps(socket.script[1]))

    def _play(self, socket):
        with suppress(ConnectionClosed):
            for step in socket.script:
                if callable(step):
                    step(socket)
                else:  # every message comes as several frames
                    socket.send([dumps(step)[:9], dumps(step)[9:]])


def change(pos, **members):
    return {"op_type": "INSERT", "qual_table": "t", "pos": pos} | members


def part(pos, csn, **members):
    return change(pos, csn=csn, transInd="M", **members)


def commit(csn):
    return {"op_type": "COMMIT", "csn": csn}


def heartbeat(**members):
    return {"op_type": "HEARTBEAT", "lag": "0"} | members


def ending(code, retry):
    return {"op_type": "ERROR", "code": code, "retry": retry}


def chunks(record, size):
    text = dumps(record)
    return [
        {"op_type": "CHUNK", "index": at // size, "last": at + size >= len(text), "text": text[at : at + size]}
        for at in range(0, len(text), size)
    ]
