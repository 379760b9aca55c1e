"""Data folders that are copied from a template are current, complete and distinguishable."""

# suite: part=fixtures test

import os
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testing.support.paths import TEMPLATE_SCRIPT
from testing.support.postgres_source import Cluster

INITIALISE = 'mkdir "$0/data"; touch "$0/data/auto.cnf"; echo "$0" >"$0/data/origin"; test ! -e fail'


class Templates(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.templates = self.folder / "templates"
        self.server = self.folder / "server"
        self.server.write_text("a build")

    def create(self, option="", password=""):
        """Creates a data folder, and returns the folder in which its content was initialised."""
        home = Path(tempfile.mkdtemp(dir=self.folder))
        (home / "password").write_text(password)

        command = [TEMPLATE_SCRIPT, "mysql", home, self.server, "sh", "-c", INITIALISE, home, option]
        subprocess.run(command, cwd=self.folder, env=os.environ | {"HW_TEMPLATES": str(self.templates)}, check=True)
        return (home / "data/origin").read_text()

    def test_parallel_starts_initialise_once_and_share_no_uuid(self):
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(len(set(pool.map(self.create, [""] * 4))), 1)
        self.assertEqual(len(list(self.folder.glob("*/data/auto.cnf"))), 1)

    def test_other_inputs_have_another_template(self):
        origins = {self.create(), self.create(option="other"), self.create(password="other")}
        self.server.write_text("another build")
        self.assertEqual(len(origins | {self.create()}), 4)

    def test_a_failure_leaves_no_template(self):
        (self.folder / "fail").touch()
        for _ in range(2):
            self.assertRaises(subprocess.CalledProcessError, self.create)

    def test_an_unusable_cache_is_ignored(self):
        self.templates = self.server / "templates"
        self.assertNotEqual(self.create(), self.create())

    def test_clusters_differ_only_in_their_identifier(self):
        clusters = [Cluster(), Cluster()]
        for cluster in clusters:
            self.addCleanup(cluster.stop)

        self.assertNotEqual(*(it.run("SELECT system_identifier FROM pg_control_system()") for it in clusters))
        self.assertEqual(*(it.run("SELECT oid, xmin FROM pg_authid ORDER BY oid") for it in clusters))
