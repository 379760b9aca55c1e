"""Provides the server and the command line that the checks in this folder share."""

import argparse
import base64
import contextlib
import gzip
import hashlib
import hmac
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import SplitResult

from testing.support import processes
from testing.support.kafka import Embedded
from testing.support.server import Server, build
from testing.support.waiting import wait_until
from testing.support.websocket import Refused, WebSocket

HERE = Path(__file__).resolve().parent
# In seconds. Only a failing check waits this long.
TIMEOUT = 180
# The server's working directory. Stored configurations use it so that they refer to the unpacked copy only.
HOME = "/proc/self/cwd"

Json = dict[str, Any]


class Login(NamedTuple):
    """A user name and a password."""

    user: str
    password: str

    def header(self) -> str:
        """Returns the value of the Authorization header."""
        return "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()

    def verifier(self, bits: int) -> str:
        """Returns a SCRAM verifier (RFC 5802) with the fewest iterations allowed, since every request repeats them."""
        algorithm = f"sha{bits}"
        salt = os.urandom(16)
        salted = hashlib.pbkdf2_hmac(algorithm, self.password.encode(), salt, 4096)
        stored_key = hashlib.new(algorithm, hmac.digest(salted, b"Client Key", algorithm)).digest()
        server_key = hmac.digest(salted, b"Server Key", algorithm)

        parts = (base64.b64encode(part).decode() for part in (salt, stored_key, server_key))
        return "SCRAM-SHA-{}$4096:{}${}:{}".format(bits, *parts)


class StreamConnection(WebSocket):
    """A WebSocket connection that sends further request headers."""

    def __init__(self, url: str, headers: dict[str, str]) -> None:
        self.headers = headers
        super().__init__(url)

    def _upgrade(self, parts: SplitResult) -> None:
        key = base64.b64encode(os.urandom(16)).decode()
        headers = self.headers | {"Host": parts.netloc, "Upgrade": "websocket", "Connection": "Upgrade"}
        headers |= {"Sec-WebSocket-Key": key, "Sec-WebSocket-Version": "13"}
        lines = [f"GET {parts.path}?{parts.query} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        self.socket.sendall("\r\n".join([*lines, "", ""]).encode())
        status, answered = self._response_head()
        if status != 101:
            raise Refused(status, self.stream.read(int(answered.get("content-length", 0))).decode())


class Highwater:
    """A server that runs in its own folder, with its REST API, its command line and kcat."""

    def __init__(self, folder: Path, login: Login | None) -> None:
        self.binary = Path(build()).resolve()
        self.folder, self.login = folder, login
        self.data, self.log = folder / "data", folder / "server.log"
        log = Embedded(folder, *processes.free_ports(1))
        log.data = str(self.data)
        self.server = Server(self.binary, folder, log)
        self.kafka, self.http, self.environment = self.server.kafka, self.server.http, self.server.environment()
        if login:
            self.environment |= {"HIGHWATER_LOGIN": login.user, "HIGHWATER_LOGIN_PASSWORD": login.password}
        self.server.headers = self._headers(None)

    def use(self, binary: Path) -> None:
        """Selects another binary for the next start and for all later commands."""
        self.binary = binary
        self.server.binary = str(binary)

    def start(self, settings: str = "", pipeline_file: Path | None = None) -> None:
        """Starts the server with these TOML settings and waits until it is ready. A file is started with `run`."""
        self.server.configure(f"shutdown_timeout_ms = {TIMEOUT * 1000}\n{settings}")
        command = self.server.command()
        if pipeline_file:
            command[1:2] = ["run", str(pipeline_file)]

        self.server.child = processes.start(command, self.log, signal.SIGTERM, env=self.environment, cwd=self.folder)
        wait_until("the server is ready", lambda: self.server.answers("/highwater/v1/health/ready"))

    def stop(self) -> None:
        """Stops the server and requires a clean shutdown."""
        if not self.server.stop(TIMEOUT) or self.server.child.returncode:
            raise RuntimeError("the server did not shut down cleanly")

    def kill(self) -> None:
        """Kills the server with SIGKILL."""
        self.server.kill()

    def _headers(self, authorization: str | None) -> dict[str, str]:
        authorization = authorization or (self.login.header() if self.login else None)
        return {"Authorization": authorization} if authorization else {}

    def request(
        self, method: str, path: str, body: Json | None = None, authorization: str | None = None
    ) -> tuple[int, str]:
        """Sends an HTTP request and returns the status and the body of the response."""
        response = self.server.request(method, path, body, self._headers(authorization))
        return response.status, response.body

    def rest(self, method: str, path: str, body: Json | None = None) -> Any:
        """Sends a request that must succeed and returns the JSON of the response."""
        return self.server.rest(method, path, body)

    def try_cli(self, *arguments: str | Path, stdin: str = "") -> tuple[int, str]:
        """Runs a highwater command and returns its exit code and all its output."""
        done = self.server.run(arguments, stdin, self.environment)
        return done.returncode, (done.stdout + done.stderr).strip()

    def cli(self, *arguments: str | Path, stdin: str = "") -> str:
        """Runs a highwater command that must succeed and returns its output."""
        code, output = self.try_cli(*arguments, stdin=stdin)
        if code:
            raise RuntimeError(f"highwater {' '.join(map(str, arguments))}: {output}")
        return output

    def kcat_command(self, login: Login | None = None) -> list[str]:
        """Returns the start of a kcat command for this server."""
        properties = []
        if login := login or self.login:
            properties += ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN"]
            properties += [f"sasl.username={login.user}", f"sasl.password={login.password}"]
        return ["kcat", "-b", self.kafka, "-m", str(TIMEOUT), *(f"-X{each}" for each in properties)]

    def kcat(self, *arguments: str, stdin: str = "", login: Login | None = None) -> bytes:
        """Runs a kcat command that must succeed and returns its output."""
        consumer = [] if "-P" in arguments else ["-Xfetch.wait.max.ms=20", "-Xcheck.crcs=true"]
        command = [*self.kcat_command(login), *consumer, *arguments]
        done = subprocess.run(command, input=stdin.encode(), capture_output=True, timeout=TIMEOUT)
        if done.returncode:
            raise RuntimeError(f"kcat {' '.join(arguments)}: {done.stderr.decode(errors='replace')}")
        return done.stdout

    def create_connector(self, name: str, config: dict[str, str]) -> None:
        """Creates a connector."""
        self.rest("POST", "/connectors", {"name": name, "config": config})

    def resume_connector(self, name: str, settings: dict[str, str] | None = None) -> None:
        """Resumes a stopped connector, after changing these settings."""
        if settings:
            self.rest("PATCH", f"/connectors/{name}/config", settings)
        self.rest("PUT", f"/connectors/{name}/resume")

    def stop_connector(self, name: str) -> None:
        """Stops a connector and waits until its tasks are gone."""
        self.rest("PUT", f"/connectors/{name}/stop")
        self.wait_until_stopped(name)

    def wait_until_stopped(self, name: str) -> None:
        """Waits until a connector is reported as stopped and has no tasks."""

        def is_stopped() -> bool:
            status = self.rest("GET", f"/connectors/{name}/status")
            return status["connector"]["state"] == "STOPPED" and not status["tasks"]

        wait_until(f"connector {name} is stopped", is_stopped)

    def wait_for_connector[T](self, name: str, what: str, condition: Callable[[], T]) -> T:
        """Waits like wait_until, but fails at once if the connector or one of its tasks fails."""

        def check() -> T:
            status = self.rest("GET", f"/connectors/{name}/status")
            for part in (status["connector"], *status["tasks"]):
                if part["state"] == "FAILED":
                    raise RuntimeError(f"connector {name} failed: {part['trace']}")
            return condition()

        return wait_until(f"connector {name} {what}", check, every=0.2)

    def barrier(self, source: str) -> Json:
        """Waits until a source has written all committed changes and all due snapshots. Returns the response."""
        answer: Json = {}

        def is_reached() -> bool:
            body = {"barrier": answer["barrier"]} if "barrier" in answer else {}
            answer.update(json.loads(self.request("POST", f"/highwater/v1/connectors/{source}/barrier", body)[1]))
            return answer.get("state") == "reached"

        self.wait_for_connector(source, "has reached a barrier", is_reached)
        return answer

    def end_offset(self, topic: str) -> int:
        """Returns the offset after the last record of a topic with one partition."""
        return int(self.kcat("-Q", "-t", f"{topic}:0:-1").split()[-1])

    def wait_for_sink(self, sink: str, topic: str) -> None:
        """Waits until a sink has committed the current end of a topic with one partition."""
        self.wait_for_offset(sink, self.end_offset(topic))

    def wait_for_offset(self, sink: str, end: int) -> None:
        """Waits until a sink has committed all records before an offset, in a topic with one partition."""

        def has_caught_up() -> bool:
            return any(each["offset"]["kafka_offset"] >= end for each in self.offsets(sink))

        self.wait_for_connector(sink, f"has committed offset {end}", has_caught_up)

    def offsets(self, connector: str) -> list[Json]:
        """Returns the stored offsets of a connector."""
        stored = self.rest("GET", f"/connectors/{connector}/offsets")["offsets"]
        return [{"partition": each["partition"], "offset": each["offset"]} for each in stored]

    def create_stream(self, name: str, definition: Json) -> None:
        """Creates a data stream."""
        self.rest("POST", f"/services/v2/stream/{name}", definition)

    def read_stream(
        self, name: str, begin: str = "earliest", authorization: str | None = None, shard: str | None = None
    ) -> list[Json]:
        """Returns the changes, gaps and errors of a data stream up to its current end."""
        url = f"ws://{self.http}/services/v2/stream/{name}?begin={begin}&heartbeat=3600"
        url += f"&shard={shard}" if shard else ""
        found = []
        with contextlib.closing(StreamConnection(url, self._headers(authorization))) as connection:
            for record in (record for message in connection.messages() for record in json.loads(message)):
                kind = record.get("op_type")
                if kind == "CAUGHT_UP":
                    break
                if kind in ("ERROR", "GAP") or (kind and "pos" in record):
                    found.append(record)
        return found


@contextlib.contextmanager
def temporary_server(login: Login | None = None) -> Iterator[Highwater]:
    """Yields a server that is not started yet. Prints the end of its log if the block fails."""
    with tempfile.TemporaryDirectory(prefix="highwater-released-") as folder:
        os.chmod(folder, 0o755)  # PostgreSQL runs in a subfolder as another user.
        server = Highwater(Path(folder), login)
        try:
            yield server
        except Exception:
            print(f"End of the server log:\n{processes.tail_of(server.log)}", file=sys.stderr)
            raise
        finally:
            server.kill()


def pack(archive: Path, folder: Path, *members: str) -> None:
    """Writes members of a folder to an archive. Preallocated index files stay sparse."""
    subprocess.run(["tar", "-cSzf", archive, "--owner=0", "--group=0", "-C", folder, *members], check=True)

    content = gzip.decompress(archive.read_bytes())
    for path in (folder, HERE.parents[1], Path(build()).resolve().parent):
        assert bytes(path) not in content, f"{archive.name} contains the path {path}"


def unpack(archive: Path, folder: Path, *members: str) -> None:
    """Extracts members of an archive into a folder."""
    subprocess.run(["tar", "-xzf", archive, "--no-same-owner", "-C", folder, *members], check=True)


def read_json(path: Path) -> Json:
    """Reads a fixture."""
    value: Json = json.loads(path.read_text(encoding="utf-8"))
    return value


def write_json(path: Path, value: Json) -> None:
    """Writes a fixture."""
    path.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


def main(fixture: str, check: Callable[[Path], Iterable[str]], record: Callable[[Path], None] | None = None) -> None:
    """Runs a check on each release folder that has the fixture, or records the fixture, and exits."""
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="the folder of one release (default: all releases)")
    parser.add_argument("--oldest-and-newest", action="store_true", help="leave out the releases between these two")
    if record:
        parser.add_argument("--record", action="store_true", help=f"write {fixture} into the folder")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Runs the cleanup handlers.

    if record and arguments.record:
        if not arguments.folder:
            parser.error("--record needs a folder")
        arguments.folder.mkdir(parents=True, exist_ok=True)
        record(arguments.folder.resolve())
        return

    releases = [arguments.folder] if arguments.folder else sorted(path.parent for path in HERE.glob(f"*/{fixture}"))
    if arguments.oldest_and_newest:
        del releases[1:-1]
    failed = not releases
    for release in releases:
        name = f"{Path(sys.argv[0]).stem}, release {release.name}"
        problems = 0
        for problem in check(release.resolve()):
            print(problem, flush=True)
            problems += 1
        print(f"FAILED: {name}: {problems} problems" if problems else f"ok: {name}")
        failed |= problems > 0
    sys.exit(int(failed))
