"""A first copy and a verification of many small tables, beside `pg_dump` piped into `psql`."""

import contextlib
import subprocess
from collections.abc import Iterator
from functools import partial

from testing.benchmarks.measure import peak_mb
from testing.benchmarks.replicate.servers import COPY, Servers, timed, url
from testing.support.counting_relay import CountingRelay
from testing.support.postgres import DATABASE, Postgres

ROWS = 100
# The round-trip time to both databases in the far work, in seconds.
DISTANCE = 0.02
FLAGS = "--schema", "full", "--copy", "direct"


@contextlib.contextmanager
def source_tables(servers: Servers, count: int) -> Iterator[list[str]]:
    """Provides a source with `count` small tables, and their names."""
    names = [f"t{number}" for number in range(count)]
    create = (
        "CREATE TABLE {0} (id integer PRIMARY KEY, n integer, note text);"
        f"INSERT INTO {{0}} SELECT g, g, md5(g::text) FROM generate_series(1, {ROWS}) g;"
    )
    with servers.source_database("".join(map(create.format, names))):
        yield names


@contextlib.contextmanager
def port_at_distance(server: Postgres, delay: float) -> Iterator[int]:
    """Provides a port on which the server answers `delay` seconds late."""
    if not delay:
        yield server.port
        return
    with contextlib.closing(CountingRelay(server.port, delay)) as relay:
        yield relay.port


def pipe(programs: str, source_url: str, target_url: str) -> None:
    """Copies a database with PostgreSQL's own programs."""
    with subprocess.Popen([f"{programs}/pg_dump", "-d", source_url], stdout=subprocess.PIPE) as dump:
        restore = [f"{programs}/psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", target_url]
        subprocess.run(restore, stdin=dump.stdout, stdout=subprocess.DEVNULL, check=True)
    if dump.returncode:
        raise RuntimeError("pg_dump has failed")


def rounds(servers: Servers, work: str, count: int, runs: int, delay: float = 0) -> Iterator[dict[str, float]]:
    """Yields the figures of each round, with names that start with `work`."""
    with (
        source_tables(servers, count) as names,
        port_at_distance(servers.source, delay) as source_port,
        port_at_distance(servers.target, delay) as target_port,
    ):
        source_url, target_url = url(source_port, DATABASE), url(target_port, COPY)
        for _ in range(runs):
            with servers.checked_copy("", names):
                pipe_s = timed(partial(pipe, servers.source.bin, source_url, target_url))
            with servers.checked_copy("", names), servers.highwater(source_url) as highwater:
                copy_s = highwater.replicate(target_port, *FLAGS)
                verify_s = timed(partial(highwater.command, "verify", source_url, target_url))
                peak = peak_mb(highwater.pid)

            yield {
                f"{work}_pipe_s": pipe_s,
                f"{work}_s": copy_s,
                f"{work}_of_pipe": pipe_s / copy_s,
                f"{work}_verify_s": verify_s,
                f"{work}_verify_of_pipe": pipe_s / verify_s,
                f"{work}_peak_mb": peak,
            }
