"""A throw-away PgBouncer in front of a server from servers/postgres.sh."""

import os
import shutil
import signal
import socket
import tempfile
from pathlib import Path

from testing.support import processes
from testing.support.postgres import unprivileged
from testing.support.waiting import wait_until

# The server trusts this superuser, and so does the pooler.
USER = "open"


class PgBouncer:
    """One pooler on 127.0.0.1, with `size` server sessions for each database. `more` has further settings."""

    def __init__(self, server_port: int, mode: str, size: int, more: str = "") -> None:
        program = shutil.which("pgbouncer", path=os.environ["PATH"] + ":/usr/sbin")
        if not program:
            raise RuntimeError("pgbouncer is not installed; run testing/support/install.sh servers")

        [self.port] = processes.free_ports(1)
        self.folder = Path(tempfile.mkdtemp(prefix="hw-pgbouncer."))
        self.folder.chmod(0o755)
        (self.folder / "users").write_text(f'"{USER}" ""\n')
        settings = [
            "[databases]",
            f"* = host=127.0.0.1 port={server_port}",
            "[pgbouncer]",
            "listen_addr = 127.0.0.1",
            f"listen_port = {self.port}",
            "unix_socket_dir =",
            "auth_type = trust",
            f"auth_file = {self.folder}/users",
            f"pool_mode = {mode}",
            f"default_pool_size = {size}",
            more,
        ]
        (self.folder / "ini").write_text("\n".join(settings) + "\n")

        self.child = processes.start([program, self.folder / "ini"], self.folder / "log", **unprivileged())
        wait_until("PgBouncer listens", self._listens, details=lambda: processes.tail_of(self.folder / "log"))

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def url(self, database: str) -> str:
        """Returns the URL of a database through the pooler."""
        return f"postgres://{USER}@127.0.0.1:{self.port}/{database}"

    def set_mode(self, mode: str) -> None:
        """Changes the pool mode of the running pooler."""
        with (self.folder / "ini").open("a") as settings:
            settings.write(f"pool_mode = {mode}\n")
        self.child.send_signal(signal.SIGHUP)

    def stop(self) -> None:
        """Stops the pooler and removes its files."""
        processes.kill(self.child)
        shutil.rmtree(self.folder)
