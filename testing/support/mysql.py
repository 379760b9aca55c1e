"""A throw-away MariaDB or MySQL from servers/mysql.sh, and its client program. MYSQL_RELEASE selects MySQL."""

import subprocess
from pathlib import Path
from typing import IO

from testing.support import sql_client
from testing.support.paths import MYSQL_SCRIPT
from testing.support.postgres import Session

CAPTURE, CAPTURE_PASSWORD = "highwater", "capture-password"
# The output of mysqldump begins with these settings.
DUMP_SETTINGS = "SET unique_checks = 0, foreign_key_checks = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';"


class Database:
    """One server on 127.0.0.1. It is removed by `stop`, or when this process ends."""

    def __init__(self, *options: str) -> None:
        self.options = options
        self.child: subprocess.Popen[str] | None = None
        self.port = 0
        self.folder = self.client = self.version = ""

    def start(self) -> None:
        """Starts the server and creates the user CAPTURE, with only the privileges that Highwater needs."""
        # In its own session, Ctrl-C does not reach the server before its users have stopped.
        command = [MYSQL_SCRIPT, "hold", *self.options]
        self.child = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        assert self.child.stdout
        if not (line := self.child.stdout.readline().strip()):
            raise RuntimeError("the database server did not start")
        port, self.folder, self.client = line.split(maxsplit=2)
        self.port = int(port)
        self.version = self.run(f"""
            CREATE USER {CAPTURE} IDENTIFIED BY '{CAPTURE_PASSWORD}';
            GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {CAPTURE};
            SELECT VERSION();""")

    @property
    def is_mariadb(self) -> bool:
        """Whether the started server is MariaDB."""
        return "MariaDB" in self.version

    def login(self) -> dict[str, str]:
        """Returns the connector settings that log in as CAPTURE."""
        return {
            "database.hostname": "127.0.0.1",
            "database.port": str(self.port),
            "database.user": CAPTURE,
            "database.password": CAPTURE_PASSWORD,
        }

    def command(self, database: str = "") -> list[str]:
        """Returns the client's command as root. It prints tab-separated rows and exits at the first error."""
        options = ["--no-defaults", "-uroot", f"--socket={self.folder}/socket", "--default-character-set=utf8mb4"]
        return [self.client, *options, "--batch", "--skip-column-names", *([database] if database else [])]

    def run(self, sql: str, database: str = "", out: IO[bytes] | None = None) -> str:
        """Runs statements in a new session. Returns their output, or writes it to `out`."""
        done = sql_client.run(self.command(database), sql, out=out or subprocess.PIPE)
        if done.returncode:
            raise RuntimeError(f"{Path(self.client).name}: {done.stderr.decode(errors='replace').strip()[-2000:]}")
        return (done.stdout or b"").decode(errors="replace").rstrip("\n")

    def session(self, database: str = "") -> Session:
        """Opens a long-lived session. Its `run(sql)` returns the output lines, and `close()` ends it."""
        return Session([*self.command(database), "--unbuffered", "--skip-reconnect"], None)

    def log_end(self) -> tuple[str, int]:
        """Returns the current binary log file and its size."""
        name, size = self.run("SHOW BINARY LOGS").splitlines()[-1].split("\t")[:2]
        return name, int(size)

    def stop(self) -> None:
        """Stops the server and removes its files."""
        if self.child:
            self.child.communicate()
            self.child = None
