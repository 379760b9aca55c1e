"""A pipeline from the shop's database into a store."""

import json
from collections.abc import Callable
from typing import Any, ClassVar

from testing.e2e.keyed.store import Row, Store
from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.waiting import wait_until

SINK = "shop-store"


def canonical(rows: list[Row]) -> list[str]:
    """Returns rows in a form that compares their values and JSON types, in any order."""
    return sorted(json.dumps(row, sort_keys=True) for row in rows)


class KeyedTest(ShopTest):
    """The tests of a class share the store, which each finds empty. A subclass sets `start_store`."""

    start_store: ClassVar[Callable[[], Store]]
    store: ClassVar[Any]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.store = cls.start_store()
        cls.addClassCleanup(cls.store.stop)

    def setUp(self) -> None:
        super().setUp()
        self.store.erase()
        self.connect_to(self.store.port)

    def connect_to(self, port: int) -> None:
        """Makes the destination use this port, and starts a server that allows only it."""
        self.port = port
        self.allow(self.store.allowed_url(port))

    def allow(self, *urls: str) -> None:
        """Starts the server with these URLs on its allow-list."""
        self.server.configure(
            f"worker.allowed_urls = {json.dumps(urls)}\nworker.allowed_paths = ['{self.folder}/files']\n"
            "worker.allowed_env = ['SHOP_PASSWORD']\nworker.offset_flush_interval_ms = 100\n"
        )
        self.restart()

    def restart(self) -> None:
        """Kills the server, and starts it again."""
        self.server.kill()
        self.server.spawn(env=self.server.environment() | {"SHOP_PASSWORD": PASSWORD})
        wait_until("Highwater answers", self.server.answers)

    def destination(self, settings: dict[str, Any] | None = None, **keys: Any) -> dict[str, Any]:
        """Returns the driver's destination with further connector settings and keys."""
        destination: dict[str, Any] = self.store.destination(self.port)
        quick = {"errors.retry.delay.max.ms": 500}
        return destination | {"settings": quick | destination.get("settings", {}) | (settings or {})} | keys

    def deliver(self, settings: dict[str, Any] | None = None, code: int = 0, **keys: Any) -> str:
        """Applies the pipeline, and returns the command's output."""
        self.write({"store": self.destination(settings, **keys)})
        return self.apply("--yes", code=code)

    def refusal(self, **keys: Any) -> str:
        """Applies a pipeline that must be refused without leaving anything, and returns the reason."""
        self.write({"store": self.destination(**keys)})
        done = self.server.run(["pipeline", "apply", self.file, "--yes"])
        self.assertIn(done.returncode, (2, 3), done.stdout + done.stderr)
        self.assertEqual(self.traces(), [])
        return done.stdout + done.stderr

    def status(self) -> str:
        """Returns the sink's status as JSON."""
        return json.dumps(self.server.rest("GET", f"/connectors/{SINK}/status"))

    def eventually(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for a condition. A failure shows the sink's status."""
        wait_until(what, condition, every=0.2, details=self.status)

    def reports(self, text: str) -> None:
        """Waits until the sink's status has a text."""
        self.eventually(f"the status has {text}", lambda: text in self.status())

    def has(self, table: str, rows: list[Row]) -> None:
        """Waits until the copy has exactly these rows."""
        expected = canonical(rows)

        def details() -> str:
            found = set(canonical(self.store.rows(table)))
            missing, extra = sorted(set(expected) - found), sorted(found - set(expected))
            return f"missing: {str(missing)[:1000]}\nextra: {str(extra)[:1000]}\n{self.status()}"

        what = f"the copy of {table} is equal"
        wait_until(what, lambda: canonical(self.store.rows(table)) == expected, every=0.2, details=details)

    def mirrors(self, *tables: str) -> None:
        """Waits until the copies equal PostgreSQL's own JSON of the tables."""
        for table in tables:
            self.has(table, json.loads(self.sql(f"SELECT coalesce(json_agg(t), '[]') FROM {table} t")))

    def verify(self, code: int = 0) -> str:
        """Runs `verify`, and returns its output."""
        return self.highwater("pipeline", "verify", "shop", "--recheck", "1s" if code else "60s", code=code)
