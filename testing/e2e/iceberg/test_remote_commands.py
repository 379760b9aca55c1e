"""The foreground server and the printed lines, with S3 and with a REST catalog."""

# suite: part=iceberg/production full

import re
import subprocess

from testing.e2e.iceberg.production import BucketTest, CatalogTest, root
from testing.support import iceberg_readers as readers
from testing.support.packages import python_with
from testing.support.processes import free_ports


class AnyTarget:
    def test_a_foreground_server_stores_no_secret_and_the_printed_lines_work(self):
        self.url += "&region=us-east-1"
        http, kafka = (f"127.0.0.1:{port}" for port in free_ports(2))
        for _ in range(2):
            self.change()
            printed = self.replicate("--http-listen", http, "--kafka-listen", kafka, "--data-dir=own")
        lines = dict(re.findall(r"^(Python|Verify) +(.*)", printed, re.MULTILINE))
        imports, scan = lines["Python"].split("; ")
        program = [python_with(readers.PYICEBERG), "-c", f"{imports}; print(len({scan}))"]
        self.assertEqual(subprocess.check_output(program, env=self.environment()), b"4\n")
        self.assertIn("All tables are equal", self.cli(lines["Verify"]))
        for secret in self.secrets.values():
            self.cli(f"grep -rqF {secret} own", code=1)


class Bucket(AnyTarget, BucketTest):
    pass


class Catalog(AnyTarget, CatalogTest):
    def prepare_target(self):
        super().prepare_target()
        # This catalog stores its tables in a folder, which a foreground server allows only if the URL names it.
        self.url += f"?warehouse={root()}/allowed/reference"

    def test_a_repeated_command_replaces_only_a_secret_that_has_changed(self):
        self.secrets = {"ICEBERG_TOKEN": "first-token"}
        self.replicate()
        self.assertNotIn("replacing", self.replicate())
        self.secrets = {"ICEBERG_TOKEN": "second-token"}
        self.assertIn("replacing iceberg.catalog.token", self.replicate())
