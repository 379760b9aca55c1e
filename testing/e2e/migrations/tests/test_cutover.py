"""Moves a Django application to another database while it writes. No user is a superuser, and Highwater is killed."""

# suite: part=migrations/cutover full rotates

import json
import os
import subprocess
import unittest
from contextlib import contextmanager
from pathlib import Path

from testing.e2e.migrations.replication import replication
from testing.e2e.migrations.tests import test_tools
from testing.e2e.verify.engines import PASSWORD, TIMEOUT
from testing.e2e.verify.test_cutover import consents
from testing.support.packages import python_with


def owner_url(database):
    """Creates a user who has only this database and the right to replicate, and returns its URL."""
    user = f"{database.name}_owner"
    if database.engine == "postgres":
        database.run(f"""CREATE ROLE {user} LOGIN REPLICATION PASSWORD '{PASSWORD}';
            ALTER DATABASE {database.name} OWNER TO {user}""")
    else:
        database.run(f"""CREATE USER {user} IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON {database.name}.* TO {user};
            GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}""")
    return database.url(f"{user}:{PASSWORD}")


@contextmanager
def django(url, *arguments):
    with subprocess.Popen(
        [os.path.abspath(python_with(test_tools.PACKAGES)), "-B", "-m", *arguments],
        cwd=Path(__file__).parent / "django_site",
        env=os.environ | {"DATABASE_URL": url, "DJANGO_SETTINGS_MODULE": "settings"},
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    ) as child:  # fmt: skip
        try:
            yield child
        finally:
            child.kill()


class DjangoCutover(unittest.TestCase):
    def finished(self, child):
        printed = child.communicate(timeout=TIMEOUT)[0]
        self.assertEqual(child.returncode, 0, printed[-3000:])
        return printed

    def move(self, engine, *flags):
        pipeline = self.enterContext(replication(engine, "postgres"))
        urls, server = [owner_url(pipeline.source), owner_url(pipeline.target)], pipeline.server
        with django(urls[0], "django", "migrate") as child:
            self.finished(child)

        def run(verb, *more):
            done = server.run([verb, *urls, *more])
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

        def kill_at(text, verb, *more):
            """Kills the command and the server once the command has printed `text`."""
            with subprocess.Popen(
                [server.binary, verb, *urls, *more], env=server.environment(), text=True,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            ) as child:  # fmt: skip
                printed = ""
                while text not in printed and (line := child.stdout.readline()):
                    printed += line
                child.kill()
            self.assertIn(text, printed)
            server.kill()
            server.start()

        replicate = ["replicate", "--schema", "full", "--until-caught-up", *flags]
        server.start()
        with django(urls[0], "application", "load") as load:
            self.assertEqual(load.stdout.readline(), "round\n")
            kill_at("Replicating", *replicate)
            run(*replicate)
            kill_at("Resumed", *replicate)
            rounds = int(self.finished(load).splitlines()[-1].split()[0])
        consent = []
        if engine == "mysql":
            rehearsal = server.run(["cutover", *urls, "--check"])
            consent = [f"--accept={name}" for name in consents(rehearsal.stderr)]
            self.assertIn("--accept=setting convert.tinyint.as.boolean", consent)
        for step in ("barrier", "sequences", "statistics", "verify "):
            kill_at(step, "cutover", "--strict", *consent)
            # The command may have finished before the kill.
            server.rest("PUT", f"/connectors/{pipeline.source.name}-sink/resume")
        run("cutover", "--strict", *consent)
        with django(urls[1], "application", "once") as child:
            counts = self.finished(child).splitlines()[-1]
        rounds += 1
        self.assertEqual(counts, f"{rounds} {rounds} {rounds * 2} {rounds * 2.5:.2f}")
        with django(urls[1], "django", "migrate", "--check") as child:
            self.finished(child)
        kill_at(" deleted", "cutover", "--finish")
        run("cutover", "--finish")
        self.assertEqual(server.rest("GET", "/connectors"), [])

    def test_there_and_back_as_a_restricted_role(self):
        pipeline = self.enterContext(replication("postgres", "postgres"))
        old, new, server = pipeline.source, pipeline.target, pipeline.server
        owner, role = f"{old.name}_owner", f"{old.name}_application"
        with django(owner_url(old), "django", "migrate") as child:
            self.finished(child)
        grants = f"""GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role};
            GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO {role};"""
        old.run(f"""CREATE ROLE {role} LOGIN PASSWORD '{PASSWORD}'; {grants}
            ALTER DATABASE {new.name} OWNER TO {owner}; GRANT SET ON PARAMETER session_replication_role TO {owner}""")

        def run(verb, databases, *flags):
            done = server.run([verb, *(it.url(f"{owner}:{PASSWORD}") for it in databases), *flags])
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            return done.stdout

        server.start()
        run("replicate", (old, new), "--schema", "full", "--until-caught-up")
        rounds = 1
        for source, target in ((old, new), (new, old)):
            with django(source.url(f"{role}:{PASSWORD}"), "application", "load") as load:
                self.assertEqual(load.stdout.readline(), "round\n")
                run("cutover", (source, target), "--strict", "--reverse", "--check")
                rounds += 1 + self.finished(load).count("round\n")
            report = json.loads(run("cutover", (source, target), "--strict", "--reverse", "--output", "json"))
            self.assertIn("since the rehearsal", " ".join(report["warnings"]))
            source.run("\n".join(report["read_only_sql"]))
            target.run("\n".join(report["writable_sql"]))
        with django(old.url(f"{role}:{PASSWORD}"), "application", "once") as child:
            counts = self.finished(child).splitlines()[-1]
        self.assertEqual(counts, f"{rounds} {rounds} {rounds * 2} {rounds * 2.5:.2f}")
        run("verify", (old, new), "--connector", report["reverse"]["name"])

    def test_from_postgres_to_postgres(self):
        self.move("postgres")

    def test_from_mysql_to_postgres(self):
        settings = ["table.name.format=${source.table}", "convert.tinyint.as.boolean=true"]
        self.move("mysql", *(word for setting in settings for word in ("--sink-set", setting)))
