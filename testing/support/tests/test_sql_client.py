"""A wait reuses a client only where its caller cannot tell the difference."""

# suite: part=fixtures test

import math
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from testing.support import sql_client
from testing.support.mysql import Database
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

# The view hides from sql_client that the query depends on its session.
SESSION = "SELECT id FROM own_session"


class Behaviour:
    def setUp(self):
        self.enterContext(mock.patch.object(sql_client, "SESSION_LIFETIME", math.inf))

    def poll(self, sql):
        """Returns the results of four polls in one wait."""
        results = []
        wait_until("four polls have run", lambda: results.append(self.sql(sql)) or len(results) == 4, every=0)
        return results

    def keep(self, sql=SESSION):
        """Returns a result from a client that stays open."""
        self.enterContext(sql_client.polling())
        self.sql(sql)
        return self.sql(sql)

    def elsewhere(self, sql):
        with ThreadPoolExecutor() as pool:
            return pool.submit(self.sql, sql).result()

    def test_a_session_is_reused_only_within_a_wait(self):
        self.assertEqual(len(set(self.poll(SESSION) + self.poll(SESSION))), 4)
        self.assertEqual(len({self.sql(SESSION) for _ in range(3)}), 3)

    def test_an_expired_session_is_replaced(self):
        with mock.patch.object(sql_client, "SESSION_LIFETIME", 0):
            self.assertEqual(len(set(self.poll(SESSION))), 4)

    def test_other_statements_have_new_sessions(self):
        for sql in f"BEGIN; {SESSION}", f"{SESSION}; BEGIN", f"{SESSION} WHERE 'processlist' <> ''":
            self.assertEqual(len(set(self.poll(sql))), 4, sql)

    def test_another_statement_ends_the_kept_session(self):
        kept = self.keep()
        self.sql("COMMIT")
        self.assertNotEqual(self.sql(SESSION), kept)

    def test_threads_do_not_share_a_session(self):
        self.assertNotEqual(self.keep(), self.elsewhere(SESSION))

    def test_a_killed_session_is_replaced(self):
        kept = self.keep()
        self.elsewhere(self.KILL.format(kept))
        wait_until("another session answers", lambda: int(self.sql(SESSION)) != int(kept))

    def test_a_kept_session_sees_changes_and_errors(self):
        query = "SELECT repeat(note, 70000) FROM notes;"
        self.sql("CREATE TABLE notes (note text)")
        self.assertEqual(self.keep(query), "")

        self.elsewhere("INSERT INTO notes VALUES ('é')")
        self.assertEqual(self.sql(query), "é" * 70000)

        self.elsewhere("DROP TABLE notes")
        self.assertRaisesRegex(RuntimeError, "exist", self.sql, query)


class Postgres(Behaviour, unittest.TestCase):
    KILL = "SELECT pg_terminate_backend({})"

    @classmethod
    def setUpClass(cls):
        cls.server = Cluster()
        cls.addClassCleanup(cls.server.stop)
        cls.server.run("CREATE VIEW own_session AS SELECT pg_backend_pid() AS id")

    def sql(self, sql):
        return self.server.run(sql)

    def test_a_repeated_query_times_out(self):
        command = [f"{self.server.programs}/psql", "-XqAt", f"postgres://open@127.0.0.1:{self.server.port}/postgres"]
        query = sql_client.RepeatedQuery(command, "SELECT pg_sleep(3600)", None)
        self.assertRaises(subprocess.TimeoutExpired, query.repeat, 0.05)
        query.close()


class MySql(Behaviour, unittest.TestCase):
    KILL = "KILL {}"

    @classmethod
    def setUpClass(cls):
        cls.server = Database()
        cls.addClassCleanup(cls.server.stop)
        cls.server.start()
        cls.server.run("CREATE DATABASE shop; CREATE VIEW shop.own_session AS SELECT CONNECTION_ID() AS id")

    def sql(self, sql):
        return self.server.run(sql, "shop")
