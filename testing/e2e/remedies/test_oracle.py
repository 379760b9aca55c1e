"""Errors of the Oracle source, against a simulated database that keeps committing."""

# suite: full

import json
import re
from typing import Any

from testing.demos.oracle.oracle_truth import read_lines, write_books
from testing.support import processes
from testing.support.oracle_database import Database, build
from testing.support.pipeline_test import PipelineTest, Settings

BRIEF = {"actions": 600, "actions_per_second": 5000}


class Oracle(PipelineTest):
    def simulate(self, *quirks: str, **settings: int) -> None:
        settings = {"threads": 1, "seed": 1, "actions": 100_000, "actions_per_second": 200} | settings
        self.database = Database(self.folder, self.name, 23, quirks=quirks, **settings)
        self.addCleanup(processes.kill, self.database.child)

    def config(self) -> dict[str, str]:
        return self.database.connector() | {"cdc.heartbeat.interval.ms": "200", "offset.flush.interval.ms": "100"}

    def start(self, settings: Settings | None = None) -> None:
        """Creates the connector, and lets the database work once the start position is stored."""
        self.create(settings)
        self.wait("an offset is stored", self.offset)
        self.database.begin()

    def lag(self, settings: Settings | None = None) -> list[Any]:
        """Stops the connector at its start position while the database does all its work. Returns the commits."""
        self.create(settings)
        self.wait("an offset is stored", self.offset)
        self.stop()
        self.database.begin()
        self.wait("the database rests", self.database.is_at_rest)
        write_books(build()[1], self.database.folder, self.folder)
        return [commit for commit in read_lines(self.folder, "history") if commit["changes"]]

    def flows(self, after: int | None = None) -> None:
        """Expects a change that commits after an SCN, or from now on."""
        self.database.begin()
        last = self.database.last_commit() if after is None else after

        def newest() -> int:
            line = self.shell(f"kcat -C -b {self.server.kafka} -t {self.topic} -o -1 -c 1 -e -q", check=False)
            return int(json.loads(line.strip() or "{}").get("source", {}).get("commit_scn") or 0)

        self.wait("a later change arrives", lambda: newest() > last)

    def test_login_refused(self) -> None:
        self.simulate()
        self.create({"cdc.database.password": "wrong-password"})
        self.recover("CDC-5002", "check the user's password", patch={"cdc.database.password": "secret"})

    def test_start_ahead(self) -> None:
        self.simulate()
        self.create({"cdc.start.scn": str(2**40)})
        self.recover("CDC-5001", patch={"cdc.start.scn": "0"})

    def test_new_incarnation(self) -> None:
        self.simulate("NewIncarnation")
        self.start()
        self.recover("CDC-5001", "start over")

    def test_new_incarnation_of_a_pipeline(self) -> None:
        self.simulate("NewIncarnation")
        self.create({"recovery.policy": "manual"})
        self.wait("an offset is stored", self.offset)
        self.stop()
        self.database.begin()
        self.wait("the simulator has passed its RESETLOGS", lambda: self.database.actions() > 800)
        self.resume()
        self.recover("ORACLE_RESETLOGS", "start over")

    def test_other_database_of_a_pipeline(self) -> None:
        self.simulate()
        self.create({"recovery.policy": "manual"})
        self.wait("an offset is stored", self.offset)
        self.stop()
        processes.kill(self.database.child)
        self.simulate(seed=2)
        self.highwater("connector", "patch", self.name, f"cdc.database.port={self.database.port}")
        self.resume()
        self.assertIn("highwater pipeline recover", self.wait("the task fails", lambda: self.task().get("trace")))
        self.recover("ORACLE_OTHER_DATABASE", "start over")

    def test_start_purged(self) -> None:
        self.simulate()
        self.create({"cdc.start.scn": "5"})
        self.recover("CDC-2002", patch={"cdc.start.scn": "0", "cdc.snapshot.mode": "initial"})

    def test_redo_missing(self) -> None:
        self.simulate("MissingScn", **BRIEF)
        self.lag()
        self.resume()
        self.follow("CDC-3002", "skip the missing redo")
        self.flows(after=int(re.findall(r"SCN (\d+)", self.seen[0]["what"])[0]))

    def test_offset_of_a_later_release(self) -> None:
        self.simulate()
        self.start()
        self.store_offset(json.dumps(self.offset() | {"v": 99}))
        self.recover("CDC-3002", "start over")

    def test_unsupported_table(self) -> None:
        self.simulate("Unsupported")
        self.create({"cdc.on.decode.error": "fail"})
        self.database.begin()
        self.recover("CDC-3001", patch={"cdc.tables.exclude": r".*\.EXOTIC"})

    def test_large_object(self) -> None:
        self.simulate("LobPieces")
        self.start({"cdc.lob.max.bytes": "1"})
        self.recover("CDC-3003", patch={"cdc.lob.oversize.action": "placeholder"})

    def test_spill_folder_unusable(self) -> None:
        self.simulate()
        self.create({"cdc.buffer.spill.dir": str(self.database.folder / "simulation.json" / "spill")})
        self.recover("CDC-4001", "cdc.buffer.spill.dir", patch={"cdc.buffer.spill.dir": str(self.folder / "spill")})

    def test_foreign_journal_record(self) -> None:
        self.simulate()
        self.highwater("topic", "create", "shared", "cleanup.policy=compact")
        self.produce("shared", "foreign")
        self.start()
        self.rest("PATCH", "/config", {"cdc.txjournal.topic": "shared"})
        self.recover("CDC-4002", patch={"cdc.txjournal.topic": "dedicated"})

    def test_takeover_from_archive(self) -> None:
        self.simulate()
        self.start({"cdc.capture.mode": "archive_only"})
        self.stop()
        [entry] = self.rest("GET", "/offsets")["offsets"]
        self.rest("DELETE", "/offsets")
        kept = {name: entry["offset"][name] for name in ("v", "dbid", "resetlogs_scn", "resume_scn")}
        self.rest("PATCH", "/offsets", {"offsets": [entry | {"offset": kept | {"journal_generation": 7}}]})
        self.resume()
        self.recover("CDC-4002", "turn this check off")

    def test_old_transaction(self) -> None:
        self.simulate(actions_per_second=10)
        self.start({"cdc.transaction.max.age.ms": "1000"})
        self.recover("CDC-4004", patch={"cdc.transaction.max.age.ms": "3600000"})

    def test_released_transaction_commits(self) -> None:
        self.simulate(**BRIEF)
        released = self.lag()[-1]
        offset = self.offset()
        self.store_offset(json.dumps(offset | {"released_xids": released["xid"]}))
        self.paste(self.fails("CDC-7001").replace("--scn SCN", f"--scn {offset['resume_scn']}"))
        self.flows(after=released["scn"] - 1)

    def test_one_thread_moved(self) -> None:
        self.simulate(threads=2, **BRIEF)
        last = max(commit["scn"] for commit in self.lag())
        offset = self.offset()
        threads = json.loads(offset["threads"]) | {"2": {"resume_scn": last}}
        self.store_offset(json.dumps(offset | {"threads": json.dumps(threads)}))
        self.paste(self.fails("CDC-7003").replace("--scn SCN", f"--scn {offset['resume_scn']}"))
        self.flows(after=offset["resume_scn"])

    def test_orphan(self) -> None:
        self.simulate("Orphans")
        self.start({"cdc.transaction.orphan.action": "fail"})
        self.recover("CDC-7002", patch={"cdc.transaction.orphan.action": "release"})

    def test_no_dictionary(self) -> None:
        self.simulate("Ddl", pdbs=1, **BRIEF)
        last = self.lag({"cdc.mining.mode": "range", "cdc.database.pdbs": "PDB1"})[-1]
        self.resume()
        self.paste(self.fails("CDC-6001"))

        def newest() -> int:
            """The trail may end with a snapshot, whose records have an SCN but no commit."""
            lines = self.shell(f"kcat -C -b {self.server.kafka} -t {self.topic} -e -q", check=False).splitlines()
            sources = [json.loads(line.strip() or "{}").get("source", {}) for line in lines]
            return max((int(it.get("commit_scn") or it.get("scn") or 0) for it in sources), default=0)

        self.wait("the last commit or a later snapshot arrives", lambda: newest() >= last["scn"])

    def test_schema_record_foreign(self) -> None:
        self.simulate()
        self.start()
        self.flows()
        keyed = f"kcat -C -b {self.server.kafka} -t {self.name}.schema -c 1 -e -q -f '%k|%s'"
        key, _, value = self.shell(keyed).partition("|")
        self.highwater("topic", "create", "damaged.schema", "cleanup.policy=compact")
        self.produce("damaged.schema", json.dumps(json.loads(value) | {"notes": 1}), key)
        self.rest("PATCH", "/config", {"cdc.topic.prefix": "damaged"})
        self.topic += "_2"
        self.recover("CDC-6003", patch={"cdc.topic.prefix": self.topic})

    def test_topic_name(self) -> None:
        self.simulate()
        self.topic = f"{self.name}.ORDERS"
        self.create({"topic.routing": "table", "cdc.topic.template": "${prefix}." + "x" * 240 + "${table}"})
        self.database.begin()
        self.recover("CDC-6004", patch={"cdc.topic.template": "${prefix}.${table}"})

    def test_undo_expired(self) -> None:
        folder = self.folder / "oracle" / self.name
        folder.mkdir(parents=True)
        # Fewer failures do not reach the task.
        (folder / "expired-reads").write_text("3")
        self.simulate()
        self.create({"cdc.snapshot.mode": "initial", "cdc.snapshot.chunk.rows": "1", "cdc.snapshot.chunk.retries": "0"})
        self.recover("CDC-8001", "raise UNDO_RETENTION")
