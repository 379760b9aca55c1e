"""`highwater replicate` runs `pg_dump` again after the first copy only if the source's definitions have changed."""

# suite: part=direct/early-migrations full

import os
import subprocess

from testing.e2e.direct.pipeline import DirectTest, gated
from testing.e2e.schema.dumps import dump
from testing.e2e.verify.engines import TIMEOUT, Schema, binary, postgres_server
from testing.support.gate import marked

DEFINITIONS = f"""
    CREATE TABLE item (id int PRIMARY KEY, note text); INSERT INTO item VALUES (1, {marked("item")});
    CREATE FUNCTION answer() RETURNS int LANGUAGE sql AS 'SELECT 1'"""


class SecondDump(DirectTest):
    def dumps_with(self, migration):
        """Copies the source, runs `migration` while its rows are read, and returns the number of dumps."""
        self.source.run(DEFINITIONS)
        target = Schema.create("postgres")
        gate, url = gated(self, self.source)

        runs = self.folder / "dumps"
        program = self.folder / "pg_dump"
        program.write_text(f'#!/bin/sh\necho run >> "{runs}"\nexec "{postgres_server()[1]}/pg_dump" "$@"\n')
        program.chmod(0o755)
        environment = self.server.environment()
        environment["PATH"] = f"{self.folder}{os.pathsep}{environment['PATH']}"

        gate.hold_at("item")
        command = [binary(), "replicate", url, target.url(), "--until-caught-up", "--schema", "full"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, env=environment, text=True, **pipes) as child:
            try:
                self.await_hold(gate)
                self.source.run(migration)
                gate.release()
                printed = child.communicate(timeout=TIMEOUT)[0]
            finally:
                child.kill()

        self.assertEqual(child.returncode, 0, printed)
        self.assertEqual(dump(target), dump(self.source))
        return len(runs.read_text().splitlines())

    def test_new_rows_need_no_second_dump(self):
        self.assertEqual(self.dumps_with("INSERT INTO item VALUES (2, 'new')"), 1)

    def test_a_function_that_is_replaced_in_place_is_dumped_again(self):
        migration = "CREATE OR REPLACE FUNCTION answer() RETURNS int LANGUAGE sql AS 'SELECT 2'"
        self.assertEqual(self.dumps_with(migration), 2)
