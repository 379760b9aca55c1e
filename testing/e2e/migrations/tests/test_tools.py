"""Runs real Django and Alembic migrations, forwards and backwards, while an application writes."""

# suite: part=migrations/tools full
# suite: part=migrations/tools-other-pairs only=.OtherPairs. full rotates

import itertools
import os
import subprocess
import threading
import unittest
from contextlib import contextmanager
from pathlib import Path

from testing.e2e.migrations import compare
from testing.e2e.migrations.replication import default_schema, replication
from testing.e2e.migrations.session import Session
from testing.e2e.verify.engines import TIMEOUT
from testing.support.packages import python_with
from testing.support.waiting import wait_until

PACKAGES = ["django==6.1.4", "alembic==1.21.0", "sqlalchemy==2.1.11", "psycopg[binary]==3.3.11", "pymysql==1.2.4"]
HERE = Path(__file__).parent
WRITTEN = ("shop_customer", "shop_order", "shop_invoice", "auth_user", "auth_group", "account", "event", "history")
NUMBERS = itertools.count(1000)


def literal(column, family):
    number = next(NUMBERS)
    if column == "customer_id":
        return "(SELECT min(id) FROM shop_customer)"
    if column.startswith("is_"):
        return f"'{number % 2}'"
    moment = f"'2020-01-01 00:{number // 60 % 60:02}:{number % 60:02}'"
    return {"integer": str(number), "decimal": f"{number}.75", "timestamp": moment}.get(family, f"'0{number}'")


def writes(name, table):
    """Returns two inserts, an update and a delete for a table as it was a moment ago."""
    key = min(table.key)
    rows = [", ".join(literal(*column) for column in table.columns.items()) for _ in range(2)]
    changes = ", ".join(f"{column} = {literal(column, of)}" for column, of in table.columns.items() if column != key)

    def at(end):
        return f"WHERE {key} = (SELECT * FROM (SELECT {end}({key}) FROM {name}) AS chosen)"

    inserts = [f"INSERT INTO {name} ({', '.join(table.columns)}) VALUES ({row})" for row in rows]
    return [*inserts, f"UPDATE {name} SET {changes} {at('min')}", f"DELETE FROM {name} {at('max')}"]


@contextmanager
def writing(source):
    """Writes to every table before, during and after the block. A write that meets a migration may fail."""
    session, stop, rounds = Session(source), threading.Event(), []
    if source.engine == "postgres":
        # The writer gives way before a deadlock can end the migration.
        session.accepts("SET lock_timeout = '100ms'")

    def write():
        while not stop.wait(0.05):
            tables = compare.read_columns(source.engine, default_schema(source), session.query)
            # MariaDB's catalog can show no key while the key's column is renamed.
            if any(not tables[name].key for name in WRITTEN if name in tables):
                continue
            statements = [sql for name in WRITTEN if name in tables for sql in writes(name, tables[name])]
            rounds.append(sum(map(session.accepts, statements)) == len(statements) > 0)

    def await_whole_round():
        first = len(rounds) + 1
        wait_until("every write of a round succeeds", lambda: any(rounds[first:]))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        await_whole_round()
        yield
        await_whole_round()
    finally:
        stop.set()
        writer.join()
        session.close()


def run_tool(site, source, command):
    environment = os.environ | {"DATABASE_URL": source.url(), "DJANGO_SETTINGS_MODULE": "settings"}
    done = subprocess.run(
        [os.path.abspath(python_with(PACKAGES)), "-B", "-m", *command.split()], cwd=HERE / site, env=environment,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT,
    )  # fmt: skip
    assert done.returncode == 0, f"{command}:\n{done.stdout[-3000:]}"


def migrate(engines, site, first, stages):
    """Runs each stage's commands under writes, and then compares. Highwater is down during the last stage."""
    with replication(*engines) as pipeline:
        run_tool(site, pipeline.source, first)
        pipeline.catch_up()
        for number, commands in enumerate(stages, 1):
            with writing(pipeline.source):
                if number == len(stages):
                    pipeline.kill()
                for command in commands:
                    run_tool(site, pipeline.source, command)
            try:
                pipeline.catch_up()
                pipeline.assert_equal()
            except AssertionError as error:
                error.add_note(f"in stage {number}, after {commands}")
                raise


def django(*engines):
    backwards = ["django migrate shop 0001", "django migrate auth 0001", "django migrate sessions zero"]
    migrate(engines, "django_site", backwards[0], [["django migrate"], backwards, ["django migrate"]])


def alembic(*engines):
    forwards, backwards = "alembic upgrade head", "alembic downgrade 1"
    migrate(engines, "alembic_site", "alembic upgrade 1", [[forwards], [backwards], [forwards]])


class Tools(unittest.TestCase):
    def test_django_from_postgres_to_postgres(self):
        django("postgres", "postgres")

    def test_alembic_from_mysql_to_postgres(self):
        alembic("mysql", "postgres")


class OtherPairs(unittest.TestCase):
    def test_django_from_postgres_to_mysql(self):
        django("postgres", "mysql")

    def test_django_from_mysql_to_postgres(self):
        django("mysql", "postgres")

    def test_django_from_mysql_to_mysql(self):
        django("mysql", "mysql")

    def test_alembic_from_postgres_to_postgres(self):
        alembic("postgres", "postgres")

    def test_alembic_from_postgres_to_mysql(self):
        alembic("postgres", "mysql")

    def test_alembic_from_mysql_to_mysql(self):
        alembic("mysql", "mysql")
