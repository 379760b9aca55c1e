"""The property: after any migrations under `--schema full` and a strict cut-over, the two dumps are equal.

The dumps include owners and privileges.
HW_SEED draws other histories. HW_SCALE multiplies their number for each engine, and HW_CASES sets it.
"""

# suite: part=migrations/objects full
# suite: part=migrations/objects-8.4 only=mysql mysql=8.4 full repeat

import os
import time
import unittest
from contextlib import closing

from testing.e2e.migrations.objects import ROLES, draw
from testing.e2e.migrations.replication import replication
from testing.e2e.migrations.runner import WAIT_SECONDS
from testing.e2e.migrations.session import Session
from testing.e2e.schema.dumps import dump_with_access
from testing.e2e.verify.engines import Schema, mysql_server

HISTORIES = 2


class Objects(unittest.TestCase):
    maxDiff = None

    def move(self, engine, steps, script):
        with replication(engine, engine, ["--schema=full"]) as pipeline, closing(Session(pipeline.source)) as session:
            interruptions = {
                "catch_up": pipeline.catch_up,
                "stop_sink": lambda: pipeline.stop("-sink"),
                "kill": pipeline.kill,
                "start": pipeline.start,
                "wait": lambda: time.sleep(WAIT_SECONDS),
            }
            for step in (*steps, "catch_up"):
                if step in interruptions:
                    script.append(f"-- {step}")
                    interruptions[step]()
                elif session.accepts(step):
                    script.append(f"{step};")
            # A history can revoke all of a role's writes, which looks like the freeze before a cut-over.
            host = "@%" if engine == "mysql" else ""
            consent = [f"--accept=revocation from {role}{host}" for role in ROLES]
            if engine == "postgres":
                # It can also give a view to a role that may not read its tables.
                views = pipeline.source.run("SELECT matviewname FROM pg_matviews")
                consent += [f"--accept=rows of materialized view public.{name}" for name in views.split()]
            done = pipeline.server.run(["cutover", pipeline.source.url(), pipeline.target.url(), "--strict", *consent])
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            self.assertEqual(dump_with_access(pipeline.target), dump_with_access(pipeline.source))
            pipeline.assert_equal()

    def check(self, engine):
        seed = os.environ.get("HW_SEED") or "1"
        for number in range(int(os.environ.get("HW_CASES") or HISTORIES * int(os.environ.get("HW_SCALE") or 1))):
            script = [f"HW_SEED={seed}"]
            with self.subTest(history=number):
                try:
                    self.move(engine, draw(engine, f"{seed} {number}"), script)
                except AssertionError as failure:
                    failure.add_note("\n".join(script))
                    raise

    def test_postgres(self):
        # The histories give objects to these roles, and Highwater's user must be a member of each owner.
        Schema("postgres", "postgres").run("".join(f"CREATE ROLE {role} ROLE admin;" for role in ROLES))
        self.check("postgres")

    def test_mysql(self):
        mysql_server().run(f"CREATE USER {', '.join(ROLES)}; GRANT GRANT OPTION ON *.* TO admin")
        if os.environ.get("MYSQL_RELEASE"):
            # The histories run as root, whom MySQL lets only a system user name as a definer.
            mysql_server().run("GRANT SYSTEM_USER ON *.* TO admin")
        self.check("mysql")
