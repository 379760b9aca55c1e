"""Strangers against the real server: garbage, half frames and lengths that lie on every port, then
10,000 connections that send one byte a second for a minute, and 3,000 more. All the while a real client is served;
afterwards nothing of the strangers is left: no memory to speak of, no connection, no open file.

SEED chooses what is said; SECONDS how long the slow connections last (60). The last line is JSON.
"""

# suite: part=hostile full rotates alone

import json
import os
import re
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

from testing.stress.hostile import flood
from testing.support import processes
from testing.support import server as highwater
from testing.stress.hostile import strangers
from testing.support.paths import REPOSITORY
from testing.support.waiting import wait_until

SEED = int(os.environ.get("SEED", time.time_ns() % 1_000_000))
SECONDS = int(os.environ.get("SECONDS", "60"))
ROUNDS = 5
KAFKA_SLOW, HTTP_SLOW = 10_000, 3_000
# What the issue asks for.
MOST_ADDED = 64 << 20
SOON = 1.0
# A single answer may meet a busy machine; the middle one may not.
LATEST = 5.0
FILES = KAFKA_SLOW + HTTP_SLOW + 200
TOPIC = "hostile"
# The server's patience is 30 s, for a head and then for an answer.
PATIENCE = 90
# What a stranger may leave behind for a moment: sockets in the middle of closing.
GONE = 60


class Watched:
    """The server's process, seen from outside."""

    def __init__(self, server):
        self.pid = server.child.pid
        self.server = server
        self.most = self.rss()

    def rss(self):
        """Resident memory, in bytes."""
        with open(f"/proc/{self.pid}/statm", encoding="ascii") as file:
            return int(file.read().split()[1]) * resource.getpagesize()

    def look(self):
        """Takes a sample of the memory."""
        self.most = max(self.most, self.rss())

    def files(self):
        """How many files are open."""
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def ports(self):
        """Every port that the process listens on."""
        with open("/proc/net/tcp", encoding="ascii") as file:
            rows = [row.split() for row in file.readlines()[1:]]
        listening = {f"socket:[{row[9]}]": int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A"}
        folder = f"/proc/{self.pid}/fd"
        return sorted(listening[at] for fd in os.listdir(folder) if (at := link(folder, fd)) in listening)

    def gauge(self, name):
        """The sum of a metric over its labels."""
        text = self.server.text("/metrics")
        return sum(float(value) for value in re.findall(rf"^{name}(?:{{.*}})? ([0-9.]+)$", text, re.M))


def link(folder, fd):
    """Where a descriptor leads; nowhere when it is closed meanwhile."""
    try:
        return os.readlink(os.path.join(folder, fd))
    except OSError:
        return ""


class RealClient:
    """kcat producing, and somebody asking for the connectors."""

    def __init__(self, server):
        self.server = server
        self.kafka, self.http = [], []

    def works(self):
        """One record and one request, each timed."""
        self.kafka.append(self.timed(self.produce))
        self.http.append(self.timed(lambda: self.server.rest("GET", "/connectors")))

    @staticmethod
    def timed(work):
        """Seconds that it took."""
        started = time.monotonic()
        work()
        return time.monotonic() - started

    def produce(self):
        """One record, acknowledged after its fsync."""
        command = ["kcat", "-b", self.server.kafka, "-P", "-t", TOPIC, "-p", "0", "-X", "acks=all"]
        subprocess.run(command, input=b"a record\n", check=True, timeout=30, stderr=subprocess.PIPE)


def check(what, good, detail=""):
    """Prints how one thing went; a test of its own in the count."""
    print(f"{'ok' if good else 'FAILED'}: {what}{f' ({detail})' if detail else ''}", flush=True)
    return bool(good)


def in_time(client):
    """Whether the real client was always served, and soon."""
    times = client.kafka + client.http
    detail = f"kafka {statistics.median(client.kafka):.2f} s, http {statistics.median(client.http):.2f} s, slowest {max(times):.2f} s"
    good = max(statistics.median(client.kafka), statistics.median(client.http)) < SOON and max(times) < LATEST
    return check("a real client is served within a second", good, detail)


def all_gone(watched, before):
    """Whether nothing of the strangers is left."""

    def gone():
        return all(have <= had for have, had in zip(counts(watched), before))

    try:
        wait_until("the strangers are gone", gone, GONE, every=0.5)
        return check("no connection, session or file is left of them", True)
    except TimeoutError:
        detail = f"{before} before, {counts(watched)} now"
        return check("no connection, session or file is left of them", False, detail)


def counts(watched):
    """What must come back to where it was."""
    names = ("highwater_kafka_connections", "highwater_http_connections", "highwater_stream_sessions")
    return (watched.files(), *(watched.gauge(name) for name in names))


def garbage(watched, server, client):
    """Every saying on every port, several times over, while the real client works."""
    rng = strangers.chosen(SEED)
    kafka_port, http_port = (int(address.rsplit(":", 1)[1]) for address in (server.kafka, server.http))
    ports = watched.ports()
    good = check("all three listeners are under attack", len(ports) == 3, f"ports {ports}")
    for _ in range(ROUNDS):
        for port in ports:
            sayings = strangers.http_sayings(rng) if port == http_port else strangers.kafka_sayings(rng)
            for saying in sayings:
                strangers.say(port, saying)
                watched.look()
        for saying in strangers.websocket_sayings(rng):
            strangers.say(http_port, saying, first=strangers.upgrade("hostile"))
            watched.look()
        client.works()
    return good & refusals(http_port, kafka_port)


def refusals(http_port, kafka_port):
    """Some sayings have an answer that is promised, or an end."""
    head = b"GET / HTTP/1.1\r\n" + strangers.HOST
    post = b"POST /connectors HTTP/1.1\r\nConnection: close\r\n" + strangers.HOST + strangers.JSON
    promised = {
        "a head above 32 KiB": (head + b"X: " + b"a" * 40_000 + b"\r\n\r\n", b"431"),
        "more than 100 headers": (head + b"X: 1\r\n" * 200 + b"\r\n", b"431"),
        "a body above 1 MiB": (post + b"Content-Length: 1100000\r\n\r\n" + b" " * 1_100_000, b"413"),
        "chunks that are none": (post + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", b"400"),
        "another Host": (b"GET / HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n", b"421"),
    }
    good = True
    for what, (saying, status) in promised.items():
        answer = strangers.say(http_port, saying, ends=True)
        good &= check(f"{what} is refused with {status.decode()}", answer.startswith(b"HTTP/1.1 " + status), answer[:40])
    for length in (-1, 2**31 - 1):
        strangers.say(kafka_port, strangers.kafka_head(length), ends=True)
    return good & check("a length that cannot be closes its connection", True)


def linger(port):
    """Connections that only the server's patience ends, by what they do."""
    get = b"GET /metrics HTTP/1.1\r\n" + strangers.HOST
    post = b"POST /connectors HTTP/1.1\r\n" + strangers.HOST + strangers.JSON
    sayings = {
        "half a head": get,
        "half a body": post + b"Content-Length: 1000\r\n\r\n{",
        "answers that nobody reads": (get + b"\r\n") * 20_000,
        "nothing after an answer": get + b"\r\n",
    }
    return {what: strangers.Lingering(port, saying) for what, saying in sayings.items()}


def ended(lingering):
    """Whether the server ended all of them."""

    def all_ended():
        return all(each.is_ended() for each in lingering.values())

    try:
        wait_until("they are ended", all_ended, PATIENCE, every=1)
    except TimeoutError:
        pass
    left = [what for what, each in lingering.items() if not each.is_ended()]
    return check("who lingers is ended", not left, ", ".join(left))


def many_lies(watched, server):
    """500 connections at once, each with a frame of 100 MiB begun, and 64 KiB of it sent."""
    port = int(server.kafka.rsplit(":", 1)[1])
    saying = strangers.kafka_head(100 << 20) + b"\0" * (64 << 10)
    before = watched.rss()
    liars = [strangers.Lingering(port, saying) for _ in range(500)]
    time.sleep(2)
    watched.look()
    added = watched.rss() - before
    for each in liars:
        each.socket.close()
    return check("frames of 50 GB promised, 32 MB sent", added < 96 << 20, f"{added / 2**20:.1f} MB added")


def slow(watched, server, client):
    """A flood on the Kafka port, and then one on that of HTTP beside it; what each adds is judged by itself."""
    post = b"POST /connectors HTTP/1.1\r\n" + strangers.HOST + b"X-Slow: " + b"a" * 1_000
    floods = {
        "Kafka": flood.Flood(int(server.kafka.rsplit(":", 1)[1]), KAFKA_SLOW, strangers.kafka_head(50 << 20) + b"\0" * 1_000),
        "HTTP": flood.Flood(int(server.http.rsplit(":", 1)[1]), HTTP_SLOW, post),
    }
    results = [flooded(watched, client, port, each) for port, each in floods.items()]
    for each in floods.values():
        each.close()
    return all(results)


def flooded(watched, client, port, slow_ones):
    """Opens a flood, and watches for as long as it is to last."""
    watched.most = before = watched.rss()
    print(f"{slow_ones.count} connections opened in {slow_ones.open():.1f} s", flush=True)
    ending = time.monotonic() + SECONDS
    while time.monotonic() < ending:
        client.works()
        watched.look()
        time.sleep(min(5.0, SECONDS / 10))
    added, connected = watched.most - before, watched.gauge(f"highwater_{port.lower()}_connections")
    detail = f"{added / 2**20:.1f} MB for {connected:.0f}; closed and opened again: {slow_ones.closed}"
    return check(f"slow connections to the {port} port add at most 64 MB", added <= MOST_ADDED, detail)


def make_server(binary, folder):
    """One with the embedded log, on free ports."""
    return highwater.Server(binary, folder)


def few_files(binary, folder):
    """A server that may open few files says so, and serves all the same."""
    os.makedirs(folder)
    server = make_server(binary, folder)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (300, hard))
    server.spawn(prefix=["bash", "-c", 'ulimit -Hn 300 && exec "$0" "$@"'])
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        wait_until("Highwater answers", server.answers, 90)
        client = RealClient(server)
        make_topic(server)
        slow_ones = flood.Flood(int(server.kafka.rsplit(":", 1)[1]), 600, strangers.kafka_head(50 << 20) + b"\0" * 99)
        slow_ones.open()
        for _ in range(3):
            client.works()
        slow_ones.close()
        with open(server.log, encoding="utf-8") as file:
            said = "the connection limit was reduced" in file.read()
        return in_time(client) & check("300 open files: the log says what that means", said)
    finally:
        processes.stop(server.child)


def make_topic(server):
    """The topic of the real client."""
    topic = os.path.join(REPOSITORY, "testing", "peers", "kafka_clients", "topic.py")
    subprocess.run([sys.executable, topic, server.kafka, "1", TOPIC, "trail"], check=True)


def attacked(server):
    """All of it against one server; returns how each thing went."""
    make_topic(server)
    server.rest("POST", "/services/v2/stream/hostile", {"source": {"trail": "trail"}})
    watched, client = Watched(server), RealClient(server)
    client.works()
    strangers.say(int(server.http.rsplit(":", 1)[1]), b"", first=strangers.upgrade("hostile"))
    time.sleep(1)
    before = counts(watched)
    memory = watched.rss()
    lingering = linger(int(server.http.rsplit(":", 1)[1]))
    results = [garbage(watched, server, client), many_lies(watched, server), ended(lingering), all_gone(watched, before), in_time(client)]
    added = (watched.most - memory) / 2**20
    results.append(check("all of that adds at most 128 MB", added < 128, f"{added:.1f} MB"))
    client = RealClient(server)
    results += [slow(watched, server, client), in_time(client), all_gone(watched, before)]
    results.append(check("the server lives", server.child.poll() is None))
    return results


def main():
    """Runs everything; the exit code says whether it went well."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if hard != resource.RLIM_INFINITY and hard < max(FILES, 2 * KAFKA_SLOW):
        sys.exit(f"this test needs {2 * KAFKA_SLOW} open files, and the system allows {hard}: raise the hard limit (ulimit -Hn)")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    print(f"SEED={SEED}", flush=True)
    folder = tempfile.mkdtemp(prefix="highwater-hostile-")
    binary = os.path.abspath(os.environ.get("HIGHWATER") or highwater.build())
    server = make_server(binary, folder)
    good = False
    try:
        server.start()
        results = attacked(server)
        results.append(few_files(binary, os.path.join(folder, "few")))
        good = all(results)
        print(json.dumps({"checks": len(results), "failed": results.count(False), "seed": SEED}))
    finally:
        processes.stop(server.child)
        if good:
            shutil.rmtree(folder, ignore_errors=True)
        else:
            print(f"kept: {folder}", file=sys.stderr)
    sys.exit(0 if good else 1)


if __name__ == "__main__":
    main()
