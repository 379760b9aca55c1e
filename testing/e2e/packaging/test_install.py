"""Installs the archive, the Python wheel and the npm package outside the checkout, and runs a pipeline with them.

The clients are built from copies, so nothing is written to the source tree or shared with other parts.
"""

# suite: part=install full

import json
import shutil
import sys
import zipfile
from pathlib import Path

from testing.e2e.packaging.sandbox import BUILT, Sandbox

# Importing sandbox has put these on the path.
from testing.support import npm_package
from testing.support.packages import prepared, python_with, run
from testing.support.paths import REPOSITORY
from testing.support.postgres import ADMIN, ADMIN_PASSWORD

PIP = ["-m", "pip", "--quiet", "--disable-pip-version-check"]
DEPENDENCY = "websockets==17.4"

SCHEMA = """
CREATE TABLE orders (id integer PRIMARY KEY, item text);
INSERT INTO orders VALUES (1, 'kettle');
"""


class Install(Sandbox):
    def install_archive(self) -> Path:
        """Returns the binary from a new archive."""
        run("env", f"HIGHWATER_BUILT={BUILT}", str(REPOSITORY / "packaging/dist.sh"), str(self.folder / "dist"))
        (archive,) = self.folder.glob("dist/*.tar.gz")
        self.output_of(["tar", "-xzf", archive])
        (binary,) = self.folder.glob("highwater-*/bin/highwater")
        return binary

    def install_wheel(self) -> list[str | Path]:
        """Returns the command of the Python example, in a new virtual environment that has only the wheel."""
        builder, environment = python_with([DEPENDENCY]), self.folder / "venv"
        example = shutil.copy(REPOSITORY / "clients/python/examples/follow.py", self.folder)

        (wheel,) = self.folder.glob("dist/*.whl")
        with zipfile.ZipFile(wheel) as contents:
            self.assertIn("highwater_client/py.typed", contents.namelist())
            (licence,) = (name for name in contents.namelist() if name.endswith("/LICENSE"))
            self.assertEqual(contents.read(licence), (REPOSITORY / "LICENSE").read_bytes())

        # Downloaded once. pip installs it only if the wheel declares it.
        name = f"download-{DEPENDENCY}-{sys.implementation.cache_tag}"
        downloads = prepared(name, lambda to: run(builder, *PIP, "download", "-d", to, DEPENDENCY))
        run(sys.executable, "-m", "venv", "--without-pip", str(environment))
        python = environment / "bin/python"
        run(builder, *PIP, "--python", str(python), "install", "--no-index", "--find-links", downloads, str(wheel))
        return [python, example]

    def install_npm_package(self) -> list[str | Path]:
        """Returns the command of the TypeScript example, compiled in a new project against the packed package."""
        project, tools = self.folder / "project", npm_package.tools()
        project.mkdir()
        shutil.copy(npm_package.SOURCE / "examples/follow.ts", project)

        (package,) = self.folder.glob("dist/*.tgz")
        (project / "package.json").write_text('{"type": "module"}')
        run("npm", "install", *npm_package.QUIET, str(package), cwd=project)
        self.assertTrue((project / "node_modules/highwater-client/LICENSE").is_file())
        options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
        options += ["--types", "node", "--typeRoots", str(tools / "@types")]
        run(str(tools / ".bin/tsc"), *options, "follow.ts", cwd=project)
        # A version manager's `node` may need the caller's environment.
        return [run("node", "--print", "process.execPath").strip(), project / "follow.js"]

    def test_each_installed_client_receives_the_rows_that_the_installed_binary_captures(self) -> None:
        binary = self.install_archive()
        run(REPOSITORY / "packaging/clients.sh", self.folder / "dist")
        clients = {"python": self.install_wheel(), "typescript": self.install_npm_package()}
        postgres = self.start_postgres("shop", SCHEMA, {"wal_level": "logical"})

        url = f"postgres://{ADMIN}@127.0.0.1:{self.postgres_port}/shop"
        listeners = ["--http-listen", self.http, "--kafka-listen", self.kafka]
        self.start("capture", [binary, "capture", url, *listeners], PGPASSWORD=ADMIN_PASSWORD)
        self.wait_for_text("capture", "kettle")
        for name, command in clients.items():
            self.start(name, command, SERVER=f"ws://{self.http}", CONSUMER=name)
        postgres.run("INSERT INTO orders VALUES (2, 'teapot')")

        for name in clients:
            self.wait_for_text(name, "teapot")
            self.stop(name)
            records = [json.loads(line) for line in self.printed(name).splitlines() if line.startswith("{")]
            rows = [record["after"] for record in records if record["op_type"] == "INSERT"]
            self.assertEqual(rows, [{"id": 1, "item": "kettle"}, {"id": 2, "item": "teapot"}], name)
        self.wait_for_text("capture", "teapot")
        self.assertEqual(self.stop("capture"), 0, self.printed("capture"))
