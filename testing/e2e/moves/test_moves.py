"""Plans, applies and undoes offset moves through the command line and REST, and compares each count with what arrives.

PostgreSQL and MariaDB are real. Oracle and ServiceNow are SIMULATED. All tests share one server that requires a login.
"""

# suite: part=offset-moves full

import json
import re
import shlex
import tempfile
import unittest
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, ClassVar

from testing.support import mysql, oracle_database, postgres, processes, servicenow_instance
from testing.support.server import Server
from testing.support.waiting import wait_until

PASSWORD = "a-long-test-password"


class Moves(unittest.TestCase):
    """Each test has its own connector and topic, both named after the test."""

    server: ClassVar[Server]
    tokens: ClassVar[dict[str, str]]
    folder: ClassVar[Path]

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-moves.")))
        cls.folder.chmod(0o755)
        (cls.folder / "files").mkdir()
        cls.server = Server(oracle_database.build()[0], cls.folder)
        cls.tokens, users = {}, ["--users-file", cls.folder / "users.toml"]
        (cls.folder / "password").write_text(PASSWORD)
        for user, role in (("ann", "admin"), ("bob", "admin"), ("eve", "view")):
            add = ["add", user, "--role", role, "--password-file", cls.folder / "password"]
            for command in (add, ["token", user, "--label", "test", "--to-file", cls.folder / user]):
                cls.server.run(["user", *command, *users]).check_returncode()
            cls.tokens[user] = (cls.folder / user).read_text().strip()
        cls.server.headers["Authorization"] = f"Bearer {cls.tokens['ann']}"
        login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="ann"'
        (cls.folder / "client").write_text(
            f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login} password="{PASSWORD}";\n'
        )
        cls.server.configure(f'access.users_file = "{users[1]}"\nworker.allowed_paths = ["{cls.folder}/files"]\n')
        cls.addClassCleanup(cls.server.stop)
        cls.server.start()

    def setUp(self) -> None:
        self.name = self.id().rpartition(".test_")[2]
        self.api = f"/highwater/v1/connectors/{self.name}"
        self.addCleanup(self.server.request, "DELETE", f"/connectors/{self.name}")

    def highwater(self, line: str, code: int | None = 0, user: str = "ann") -> str:
        """Runs a command line, checks its exit code, and returns its output."""
        login = {"HIGHWATER_TOKEN": self.tokens[user], "HIGHWATER_KAFKA_CONFIG": f"{self.folder}/client"}
        done = self.server.run(shlex.split(line.removeprefix("highwater ")), env=self.server.environment() | login)
        self.assertIn(code, (None, done.returncode), f"{line}\n{done.stdout}{done.stderr}")
        return done.stderr if done.returncode else done.stdout

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        wait_until(what, condition, every=0.1, details=self.status)

    def create(self, config: dict[str, str]) -> None:
        self.server.rest("PUT", f"/connectors/{self.name}/config", config | {"offset.flush.interval.ms": "100"})

    def status(self) -> Any:
        return self.server.rest("GET", f"/connectors/{self.name}/status")

    def offset(self) -> Any:
        offsets = self.server.rest("GET", f"/connectors/{self.name}/offsets")["offsets"]
        return offsets[0]["offset"] if offsets else {}

    def history(self) -> Any:
        return self.server.rest("GET", f"{self.api}/history")["moves"]

    def plan(self, to: str, flags: str = "") -> Any:
        line = f"offsets set {self.name} --to {shlex.quote(to)} {flags} --dry-run --output json"
        return json.loads(self.highwater(line))

    def records(self) -> list[Any]:
        """Returns the records of the test's topic."""
        lines = self.highwater(f"topic read {self.name} --output json").splitlines()
        return [json.loads(line) for line in lines]

    def expect(self, text: str) -> None:
        self.wait(f"{text} arrives", lambda: text in json.dumps(self.records()))

    def assert_repeats(self, to: str) -> Any:
        """Applies a rewind, and expects exactly the planned number of records to arrive."""
        earlier, plan = len(self.records()), self.plan(to, "--resume")
        self.assertEqual((plan["direction"], plan["again"]["certainty"]), ("back", "exact"), plan)
        self.assertEqual((plan["skipped"]["records"], plan["needs"]["allow_skip"]), ("0", None))
        self.highwater(plan["command"])
        again = int(plan["again"]["records"])
        self.wait("the repeats arrive", lambda: len(self.records()) >= earlier + again)
        self.highwater(f"connector stop {self.name}")
        places = [record.get("source", "").partition(" event")[0] for record in self.records()]
        self.assertEqual(len(places), earlier + again)
        self.assertLessEqual(set(places[earlier:]), set(places[:earlier]))
        return plan

    def assert_undoes_start_over(self) -> None:
        """Starts a stopped connector over, undoes that, and resumes the connector."""
        before = self.offset()
        self.highwater(self.plan("snapshot")["command"])
        self.assertNotEqual(self.offset(), before)
        undo = self.plan("previous")
        self.assertEqual((undo["skipped"]["records"], undo["needs"]["allow_skip"]), ("0", None))
        self.highwater(undo["command"])
        self.assertEqual(self.offset(), before)
        self.highwater(f"connector resume {self.name}")

    def lines(self, count: int) -> dict[str, str]:
        """Writes lines of 10 bytes, and returns the configuration of their source."""
        path = self.folder / "files" / self.name
        path.write_text("".join(f"line {number:04}\n" for number in range(count)))
        return {"connector.class": "file-source", "file": str(path), "topic": self.name}

    def test_file(self) -> None:
        self.create(self.lines(100))
        self.wait("the file is read", lambda: self.offset().get("position") == 1000)
        stale = self.plan("300")
        self.assertEqual(self.assert_repeats("500")["again"]["records"], "50")
        self.highwater(f"connector resume {self.name}")
        self.assertIn("OFFSET_PLAN_STALE", self.highwater(stale["command"], code=3))
        self.assertEqual((self.status()["connector"]["state"], len(self.history())), ("RUNNING", 1))

        self.highwater(f"offsets set {self.name} --to 0 --reason 'all again'", user="bob")
        forward = f"offsets set {self.name} --to previous"
        for flags in ("--allow-skip 100", "--reason r", "--reason r --allow-skip", "--reason r --allow-skip 99"):
            self.highwater(f"{forward} {flags}", code=3)
        self.highwater(f"{forward} --allow-skip 100 --reason undo")
        self.highwater(f"offsets set --allow-skip {self.name} position=990")
        self.highwater(f"offsets delete {self.name} --reason gone")
        self.server.stop()
        self.server.start()
        moves = [(move["who"], move["reason"], move["after"]["offset"]) for move in self.history()[:4]]
        expected = [("ann", "gone", None), ("ann", "", {"position": "990"}), ("ann", "undo", {"position": "1000"})]
        self.assertEqual(moves, [*expected, ("bob", "all again", {"position": "0"})])

    def test_requests(self) -> None:
        self.create(self.lines(1))
        self.wait("the file is read", self.offset)
        plan = f"{self.api}/offsets/plan"
        viewer = {"Authorization": f"Bearer {self.tokens['eve']}"}
        self.assertEqual(self.server.request("POST", plan, {"to": "0"}, viewer)[0], 403)
        self.assertEqual(self.server.request("GET", f"{self.api}/history", None, viewer)[0], 200)
        for body in ({"to": "soon"}, {"to": ""}, {"to": 0}, {"to": "0", "partition": {"filename": "other"}}):
            self.assertEqual(self.server.request("POST", plan, body)[0], 400, body)
        for to in ("5", "20", "previous", "2026-01-01T00:00:00Z", "positon=0"):
            self.assertEqual(self.server.rest("POST", plan, {"to": to})["refused"]["code"], "OFFSET_CHANGE_REFUSED")
        body = {"to": "0", "hash": self.plan("0")["hash"], "reason": "r"}
        for wrong in ({"reason": " "}, {"who": "bob"}):
            self.assertEqual(self.server.request("POST", f"{self.api}/offsets/apply", body | wrong)[0], 400)
        self.create(self.lines(1) | {"batch.size": "7"})
        self.assertEqual(self.server.request("POST", f"{self.api}/offsets/apply", body)[0], 409)
        self.highwater(f"connector stop {self.name}")
        for number in range(55):
            self.server.rest("PATCH", f"/connectors/{self.name}/offsets?reason={number}", self.patch())
        self.assertEqual([move["reason"] for move in self.history()], [str(n) for n in range(54, 4, -1)])

    def patch(self) -> Any:
        partition = {"filename": str(self.folder / "files" / self.name)}
        return {"offsets": [{"partition": partition, "offset": {"position": 0}}]}

    def test_sink(self) -> None:
        self.server.rest("PUT", "/connectors/feed/config", self.lines(20))
        out = self.folder / "files" / "out"
        self.create({"connector.class": "file-sink", "topics": self.name, "file": str(out)})
        self.wait("the sink commits", lambda: self.offset().get("kafka_offset") == 20)
        self.assertIn("its oldest is 0", self.highwater(f"offsets set {self.name} --to 21 --dry-run", code=3))
        self.assertEqual(self.plan("1970-01-01T00:00:00Z")["again"]["records"], "20")
        plan = self.plan("15")
        self.assertEqual(plan["again"]["records"], "5")
        self.highwater(plan["command"].replace("--resume", ""))
        self.assertEqual(self.plan("previous")["needs"]["allow_skip"], "5")
        self.highwater(f"connector resume {self.name}")
        self.wait("the lines are written again", lambda: len(out.read_text().splitlines()) == 25)
        self.assertEqual(self.history()[0]["before"]["offset"], {"kafka_offset": "20"})

    def test_postgres(self) -> None:
        server = postgres.Postgres(self.folder, processes.free_ports(1)[0])
        self.addCleanup(server.stop)
        server.start()

        def sql(statements: str) -> str:
            return str(server.run(statements, "postgres"))

        sql("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (0, 'first')")
        login = {"hostname": "127.0.0.1", "port": str(server.port), "dbname": "postgres", "user": postgres.ADMIN}
        config = {f"database.{key}": value for key, value in (login | {"password": postgres.ADMIN_PASSWORD}).items()}
        self.create(config | {"connector.class": "postgres", "topic.prefix": self.name})
        self.wait("the snapshot ends", lambda: self.offset().get("state") == "streaming")
        self.highwater(f"connector stop {self.name}")
        self.assertIn("confirmed position", self.highwater(f"offsets set {self.name} --to 0/1 --dry-run", code=3))

        start = self.offset()
        end = sql("INSERT INTO t SELECT n, 'skipped' FROM generate_series(1, 9) n; SELECT pg_current_wal_lsn()")
        plan = self.plan(end)
        self.assertEqual((plan["skipped"]["records"], plan["needs"]["allow_skip"]), (None, end))
        self.highwater(plan["command"])
        self.highwater(self.plan("previous")["command"])
        self.assertEqual(self.offset(), start)
        self.highwater(self.plan(end, "--resume")["command"])
        sql("INSERT INTO t VALUES (10, 'later')")
        self.expect("later")
        self.assertNotIn("skipped", json.dumps(self.records()))

        # A start-over can be undone until the task runs.
        self.highwater(f"connector stop {self.name}")
        sql("INSERT INTO t VALUES (20, 'during the undo')")
        self.assert_undoes_start_over()
        self.expect("during the undo")
        self.assertNotIn("skipped", json.dumps(self.records()))

        # The plan replaces a slot that exists.
        self.highwater(self.plan("snapshot")["command"])
        self.expect("skipped")
        self.wait("the snapshot ends", lambda: self.offset().get("state") == "streaming")

        # Without a snapshot, starting over loses changes.
        self.highwater(f"connector patch {self.name} snapshot.mode=no_data")
        self.assertIn("--allow-skip", self.highwater(f"offsets set {self.name} --to snapshot --reason test", code=3))
        self.highwater(f"connector patch {self.name} --unset snapshot.mode")

        self.highwater(f"connector stop {self.name}")
        self.wait("the slot is free", lambda: sql("SELECT active FROM pg_replication_slots") == "f")
        sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; INSERT INTO t VALUES (11, 'missed')")
        self.highwater(f"connector resume {self.name}", code=None)
        self.wait("the task fails", lambda: "PG_SLOT_MISSING" in json.dumps(self.status()))
        [remedy] = re.findall(r"by hand: .*(highwater offsets .*)", self.highwater(f"connector show {self.name}"))
        self.highwater(re.findall(r"^apply +(.*)", self.highwater(remedy), re.M)[0])
        self.expect("missed")

    def test_mysql(self) -> None:
        server = mysql.Database()
        self.addCleanup(server.stop)
        server.start()
        server.run("CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY); INSERT INTO d.t VALUES (0)")
        self.create({"connector.class": "mysql", "topic.prefix": self.name, **server.login()})
        self.wait("the snapshot ends", lambda: "completed" in self.highwater(f"snapshot {self.name} --status", None))
        gtids = server.run("INSERT INTO d.t VALUES (1), (2); SELECT @@gtid_binlog_pos")
        server.run("INSERT INTO d.t VALUES (3), (4); FLUSH BINARY LOGS")
        file, position = server.log_end()
        later = datetime.now(UTC).timestamp() // 1 + 100
        last = server.run(f"SET timestamp = {later}; INSERT INTO d.t VALUES (5), (6), (7); SELECT @@gtid_binlog_pos")
        self.wait("the offset is stored", lambda: self.offset().get("gtids") == last)
        time = datetime.fromtimestamp(later, UTC).isoformat()
        for to, again in ((f"{file}:{position}", "3"), (gtids, "5"), (time, "3")):
            self.assertEqual(self.assert_repeats(to)["again"]["records"], again)
        self.assertEqual(self.plan("previous")["again"]["records"], "0")
        earlier = len(self.records())
        server.run("INSERT INTO d.t VALUES (987654321)")
        self.assert_undoes_start_over()
        self.expect("987654321")
        self.assertEqual(len(self.records()), earlier + 1)
        purge = f"PURGE BINARY LOGS TO '{file}'; SHOW BINARY LOGS"
        self.wait("the first log is purged", lambda: server.run(purge).startswith(file))
        for to in (f"{file[:-1]}0:4", "2001-01-01T00:00:00Z"):
            self.assertIn(f"oldest file is {file}", self.highwater(f"offsets set {self.name} --to {to} --dry-run", 3))

    def test_oracle(self) -> None:
        first = 2**53 + 1
        settings = {"seed": 0, "actions": 1_500, "actions_per_second": 3_000, "first_scn": first}
        database = oracle_database.Database(self.folder, self.name, 23, **settings)
        self.addCleanup(processes.stop, database.child)
        self.create(database.connector() | {"cdc.heartbeat.interval.ms": "100"})
        self.wait("the connector starts", self.offset)
        database.begin()
        self.wait("the database rests", database.is_at_rest)
        self.wait("all commits arrive", lambda: self.offset().get("last_commit_scn") == database.last_commit())
        self.highwater(f"connector stop {self.name}")
        end = self.offset()
        self.assertIn("oldest readable redo", self.highwater(f"offsets set {self.name} --to 5 --dry-run", code=3))

        # An odd number above 2^53 is no double.
        scn = str((2 * first + database.last_commit()) // 3 | 1)
        plan = self.plan(scn)
        self.highwater(plan["command"])
        shown = (plan["to"]["offset"]["resume_scn"], self.history()[0]["after"]["position"])
        self.assertEqual((*shown, self.offset()["resume_scn"]), (scn, scn, int(scn)))
        self.highwater(self.plan("previous")["command"])
        self.assertEqual(self.offset(), end)

        self.assertGreater(int(self.assert_repeats(scn)["again"]["records"]), 0)
        self.assert_repeats(str((first + int(scn)) // 2))

        # The journal has changed since the last move, so this undo rebuilds the offset.
        self.assertEqual(self.plan("previous")["again"]["records"], "0")
        self.highwater(self.plan("previous", "--resume")["command"])
        self.wait("the task starts", lambda: self.offset()["journal_generation"])

    def test_servicenow(self) -> None:
        instance = servicenow_instance.Instance(servicenow_instance.build()[1], self.folder / "servicenow.log")
        self.addCleanup(instance.stop)
        instance.steer("fill", {"table": "incident", "rows": 3, "per_second": 1})
        self.create(instance.source(["incident"]))
        self.wait("the rows are read", lambda: self.offset().get("timestamp"))
        self.highwater(f"connector stop {self.name}")
        end, plan = self.offset(), self.plan("2001-01-01T01:00:00+01:00")
        self.assertEqual((plan["direction"], plan["again"]["certainty"]), ("back", "unknown"))
        self.highwater(plan["command"])
        self.assertEqual(self.offset()["timestamp"], "2000-12-31 23:59:59")
        self.highwater(self.plan("previous")["command"])
        self.assertEqual(self.offset(), end)
