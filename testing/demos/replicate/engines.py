"""PostgreSQL and MySQL servers with one interface, which can be killed and started again."""

import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

# Importing database has put these on the path.
from testing.support import processes
from testing.support.mysql import Database
from testing.support.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, Postgres, Session
from testing.support.waiting import wait_until


class PostgresEngine(Postgres):
    """A PostgreSQL server with the database DATABASE."""

    kind = "postgres"
    title = "PostgreSQL"

    def __init__(self, folder: Path, **settings: str) -> None:
        folder.mkdir()
        super().__init__(str(folder), *processes.free_ports(1), **settings)

    def start(self) -> None:
        super().start()
        self.run(f"CREATE DATABASE {DATABASE};", database="postgres")

    def url(self, database: str = DATABASE) -> str:
        """Returns the URL of a database, with the administrator's login."""
        return f"postgres://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{self.port}/{database}"

    def client_line(self) -> str:
        """Returns a shell command that runs the SQL in its next argument."""
        return f"psql {self.url()} -c"

    def crash(self, meanwhile: Callable[[], None]) -> None:
        """Kills all of the server's processes with SIGKILL, calls `meanwhile`, and starts the server again."""
        server = self.child
        assert server
        # A stopped server starts no further process.
        server.send_signal(signal.SIGSTOP)
        listed = subprocess.check_output(["pgrep", "-P", str(server.pid)], text=True)
        backends = [int(pid) for pid in listed.split()]
        for pid in backends:
            os.kill(pid, signal.SIGKILL)
        # A new server does not start while an old process is attached to the shared memory.
        wait_until("the backends have ended", lambda: all(map(is_zombie, backends)), 60)
        processes.kill(server)
        meanwhile()
        self.child = processes.start(server.args, self.log, signal.SIGINT, cwd=self.home, **self.identity)
        wait_until("PostgreSQL has recovered", self._answers, 300, every=0.1)


def is_zombie(pid: int) -> bool:
    """Returns whether a process has ended, but its parent has not collected it."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"


class MySqlEngine:
    """A MariaDB server, or the MySQL release in MYSQL_RELEASE, with the database DATABASE."""

    kind = "mysql"

    def __init__(self) -> None:
        self.server = Database("--max-binlog-size=2M", "--log-bin-trust-function-creators")
        self.title = f"MySQL {release}" if (release := os.environ.get("MYSQL_RELEASE")) else "MariaDB"

    @property
    def port(self) -> int:
        """The port on 127.0.0.1."""
        return self.server.port

    def start(self) -> None:
        """Starts the server."""
        self.server.start()
        self.server.run(f"""
            CREATE DATABASE {DATABASE};
            CREATE USER {ADMIN} IDENTIFIED BY '{ADMIN_PASSWORD}';
            GRANT ALL ON *.* TO {ADMIN};""")

    def url(self, database: str = DATABASE) -> str:
        """Returns the URL of a database, with the administrator's login."""
        return f"mysql://{ADMIN}:{ADMIN_PASSWORD}@127.0.0.1:{self.port}/{database}"

    def client_line(self) -> str:
        """Returns a shell command that runs the SQL in its next argument."""
        return f"{self.server.client} --no-defaults -h 127.0.0.1 -P {self.port} -u root {DATABASE} -e"

    def run(self, sql: str, database: str = DATABASE) -> str:
        """Runs statements in a new session and returns their output."""
        return self.server.run(sql, database)

    def session(self) -> Session:
        """Opens a session that ends at its first error."""
        return self.server.session(DATABASE)

    def crash(self, meanwhile: Callable[[], None]) -> None:
        """Kills the server with SIGKILL, calls `meanwhile`, and starts the server again."""
        self.order("kill")
        meanwhile()
        self.order("start")

    def order(self, command: str) -> None:
        """Sends a command to server.sh and waits until it is done."""
        script = self.server.child
        assert script and script.stdin and script.stdout
        print(command, file=script.stdin, flush=True)
        if script.stdout.readline().strip() != command:
            raise RuntimeError(f"{self.title} failed to {command}")

    def stop(self) -> None:
        """Stops the server and removes its files."""
        self.server.stop()


class LakeFolder:
    """A folder for Iceberg tables, in the place of a target server."""

    title = "an empty folder"

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def start(self) -> None:
        """Creates the folder."""
        self.folder.mkdir()

    def url(self) -> str:
        """Returns the target for `highwater replicate`."""
        return f"iceberg:{self.folder}"

    def stop(self) -> None:
        """Does nothing, because a folder has no process."""


Engine = PostgresEngine | MySqlEngine
