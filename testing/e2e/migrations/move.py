"""A pipeline that is cut over with `--reverse`, after which its two databases change roles."""

import json
import re

from testing.e2e.migrations import compare
from testing.e2e.migrations.compare import Difference
from testing.e2e.migrations.replication import Mismatch, Replication, default_schema
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until

CONSENT = re.compile(r"highwater connector patch \S+ \S*schema\.drop\.consent=\S+")


class Move:
    """The phases of a move. `pipeline.source` is always the live database."""

    def __init__(self, pipeline: Replication) -> None:
        self.pipeline = pipeline
        self.is_reversed = False

    @property
    def copy(self) -> Schema:
        assert isinstance(self.pipeline.target, Schema)
        return self.pipeline.target

    def run(self, verb: str, *flags: str) -> str:
        self.pipeline.start()
        done = self.pipeline.server.run([verb, self.pipeline.source.url(), self.copy.url(), *flags])
        if done.returncode:
            raise Mismatch([Difference(f"{verb} failed", (done.stdout + done.stderr)[-2500:])])
        return str(done.stdout)

    def begin_copy(self) -> None:
        self.run("replicate", "--detach", *self.pipeline.flags)
        self.pipeline.has_connectors = True

    def rehearse(self) -> None:
        self.run("cutover", "--reverse", "--check")

    def cut_over(self, *left_out: str) -> None:
        """Moves with a way back. `left_out` are the tables that the pipeline does not copy."""
        source = self.pipeline.source
        schema = "public" if source.engine == "postgres" else source.name
        consent = [f"--accept=table {schema}.{name}" for name in left_out]
        report = json.loads(self.run("cutover", "--reverse", "--output=json", *consent))
        pipeline = self.pipeline
        pipeline.source, pipeline.target = self.copy, pipeline.source
        pipeline.name = report["reverse"]["name"]
        pipeline.flags = [f"--name={pipeline.name}"]
        self.is_reversed = True

    def warnings(self) -> str:
        tasks = self.pipeline.server.rest("GET", f"/connectors/{self.pipeline.name}-sink/status")["tasks"]
        return "".join(task.get("highwater", {}).get("facts", {}).get("warnings", "") for task in tasks)

    def differences(self) -> list[Difference]:
        live, copy = (compare.read(it.engine, default_schema(it), it.run) for it in (self.pipeline.source, self.copy))
        return compare.differences(live, copy)

    def missed_changes(self) -> list[Difference]:
        """Returns the differences that no waiting drop explains."""
        return [it for it in self.differences() if it.kind not in ("extra table", "extra column")]

    def consent(self) -> None:
        """Runs the command that the sink's warning prints."""
        wait_until("the sink asks for consent", lambda: CONSENT.search(self.warnings()))
        [command] = CONSENT.findall(self.warnings())
        self.pipeline.server.run(command).check_returncode()

    def settle_drops(self) -> None:
        """Checks that a way back has caught up without consent, and then gives it."""
        if not self.is_reversed or not (found := self.differences()):
            return
        if missed := self.missed_changes():
            raise Mismatch(missed)

        def names(database: Schema) -> dict[str, set[str]]:
            tables = compare.read_columns(database.engine, default_schema(database), database.run)
            return {name: set(table.columns) for name, table in tables.items()}

        try:
            self.consent()
            wait_until("the drops are applied", lambda: names(self.copy) == names(self.pipeline.source))
        except TimeoutError:
            raise Mismatch([*found, Difference("warnings", self.warnings())]) from None
