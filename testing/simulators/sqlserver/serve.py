"""Runs the simulated SQL Server on 127.0.0.1, and prints its port. README.md describes how to drive it."""

import argparse
import gc
import socket
import ssl
import sys
import threading

from testing.simulators.sqlserver.tds_double.connection import Connection
from testing.simulators.sqlserver.tds_double.server import Server


def accept(listener: socket.socket, server: Server, tls: ssl.SSLContext | None, forces_tls: bool) -> None:
    """Serves each client in a thread."""
    while True:
        client, _ = listener.accept()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=Connection(server, client, tls, forces_tls).serve, daemon=True).start()


def main() -> None:
    """Runs until the process is ended."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=0)
    parser.add_argument("--cert", help="a PEM certificate; without one, encryption is not supported")
    parser.add_argument("--key", help="the certificate's PEM key")
    parser.add_argument("--ciphers", help="the only cipher suites, in OpenSSL's notation")
    parser.add_argument("--force-tls", action="store_true", help="reject clients that do not encrypt")
    parser.add_argument("--trace", type=argparse.FileType("a", errors="replace"), help="a file for every statement")
    parser.add_argument("--hold", action="store_true", help="exit when standard input is closed")
    arguments = parser.parse_args()
    tls = None
    if arguments.cert:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        # TLS 1.3 needs TDS 8.
        tls.maximum_version = ssl.TLSVersion.TLSv1_2
        tls.load_cert_chain(arguments.cert, arguments.key)
        if arguments.ciphers:
            tls.set_ciphers(arguments.ciphers)
    # Stored rows are never freed, so frequent collections only cost time.
    gc.set_threshold(50_000, 20, 1000)
    server, listener = Server(arguments.trace), socket.create_server(("127.0.0.1", arguments.port))
    threading.Thread(target=server.run_agent, daemon=True).start()
    threading.Thread(target=accept, args=(listener, server, tls, arguments.force_tls), daemon=True).start()
    print(listener.getsockname()[1], flush=True)
    if arguments.hold:
        sys.stdin.read()
    else:
        threading.Event().wait()


if __name__ == "__main__":
    main()
