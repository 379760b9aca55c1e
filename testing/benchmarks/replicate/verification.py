"""`highwater verify` of one large table, beside a plain checksum on one side and then on the other."""

import subprocess
from collections.abc import Iterator

from testing.benchmarks.replicate.servers import COPY, PATIENCE, Servers, url
from testing.support.postgres import DATABASE
from testing.support.server import Server, build

FILL = """
    CREATE TABLE large (id bigint PRIMARY KEY, n integer, pad text, at timestamptz, total numeric(12, 2));
    INSERT INTO large SELECT id, id % 1000, repeat(md5(id::text), 3), to_timestamp(1.7e9 + id / 7.0), id / 7.0
    FROM generate_series(1, {rows}) id;
    VACUUM ANALYZE large;"""
CHECKSUM = "SELECT count(*), sum(hashtextextended(t::text, 0)) FROM large t"


def rounds(servers: Servers, rows: int, runs: int) -> Iterator[dict[str, float]]:
    """Yields the figures of each round. Both databases are filled with the same statements."""
    fill = FILL.format(rows=rows)
    with servers.source_database(fill), servers.checked_copy(fill, ["large"]):
        server = Server(build(), servers.folder)
        for _ in range(runs):
            plain = servers.measure(lambda: (servers.source.run(CHECKSUM), servers.target.run(CHECKSUM, COPY)))
            verify = servers.measure(lambda: run_verify(servers, server))
            ratio = {"verify_of_checksums": plain.seconds / verify.seconds}
            yield ratio | plain.figures("checksums") | verify.figures("verify")


def run_verify(servers: Servers, server: Server) -> None:
    """Fails unless the databases are equal. The command needs no running server."""
    urls = url(servers.source.port, DATABASE), url(servers.target.port, COPY)
    command = [server.binary, "verify", *urls]
    done = subprocess.run(command, env=server.environment(), capture_output=True, text=True, timeout=PATIENCE)
    if done.returncode:
        raise RuntimeError(f"highwater verify: {done.stdout}{done.stderr}")
