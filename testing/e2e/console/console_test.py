"""The base of the console's tests. All share one browser and one PostgreSQL, and each class has its own server."""

import atexit
import re
import tempfile
import unittest
from collections.abc import Mapping
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any, ClassVar

from playwright.sync_api import expect

from testing.e2e.console import browser
from testing.e2e.console.instance import ADMIN, Instance
from testing.support import processes
from testing.support.postgres import CAPTURE, CAPTURE_PASSWORD, Postgres
from testing.support.waiting import TIMEOUT, wait_until

PHONE = {"width": 320, "height": 640}
DESKTOP = {"width": 1280, "height": 800}
# Pages refresh ten times as often, so that tests do not spend their time waiting for the next refresh.
PAGE_SETUP = """{
  const later = setTimeout;
  window.setTimeout = (work, ms, ...rest) => later(work, ms / 10, ...rest);
  addEventListener("securitypolicyviolation", (it) => console.error(`CSP ${it.violatedDirective} ${it.blockedURI}`));
}"""

expect.set_options(timeout=TIMEOUT * 1000)
SHARED = ExitStack()
atexit.register(SHARED.close)


@cache
def chromium() -> Any:
    """Returns the shared browser."""
    return SHARED.enter_context(browser.launched())


@cache
def postgres() -> Postgres:
    """Returns the shared PostgreSQL."""
    folder = Path(SHARED.enter_context(tempfile.TemporaryDirectory(prefix="hw-console-postgres.")))
    folder.chmod(0o755)  # PostgreSQL may run as another user.
    server = Postgres(folder, *processes.free_ports(1), fsync="off", max_replication_slots="200")
    SHARED.callback(server.stop)
    server.start()
    server.run(f"CREATE ROLE {CAPTURE} LOGIN REPLICATION PASSWORD '{CAPTURE_PASSWORD}'", "postgres")
    return server


class Shop:
    """A database with the table `orders` and one row. Its slot, topic and connector have the database's name."""

    def __init__(self, name: str) -> None:
        self.name = name
        postgres().run(f"CREATE DATABASE {name} OWNER {CAPTURE}", "postgres")
        self.sql(f"SET ROLE {CAPTURE}; CREATE TABLE orders (id bigserial PRIMARY KEY, note text)")
        self.insert("first")
        self.config = dict.fromkeys(["database.dbname", "topic.prefix", "slot.name"], name) | {
            "connector.class": "postgres",
            "database.hostname": "127.0.0.1",
            "database.port": str(postgres().port),
            "database.user": CAPTURE,
            "database.password": CAPTURE_PASSWORD,
        }

    def sql(self, statements: str) -> str:
        """Runs statements as the administrator."""
        return str(postgres().run(statements, self.name))

    def insert(self, note: str, rows: int = 1) -> None:
        """Commits rows in one transaction."""
        self.sql(f"INSERT INTO orders (note) SELECT $note${note}$note$ FROM generate_series(1, {rows})")

    def slot(self, column: str) -> str:
        """Returns a column of the slot's row in pg_replication_slots."""
        return self.sql(f"SELECT {column} FROM pg_replication_slots WHERE slot_name = '{self.name}'")

    def capture(self, server: Instance, settings: Mapping[str, str] | None = None) -> Shop:
        """Creates the connector, and waits until its snapshot is complete."""
        server.create(self.name, self.config | dict(settings or {}))
        wait_until("the snapshot ends", lambda: server.offset(self.name).get("state") == "streaming")
        return self


def button(page: Any, name: str) -> Any:
    """Locates a button by its accessible name."""
    return page.get_by_role("button", name=name, exact=True)


def link(page: Any, name: str) -> Any:
    """Locates a link by its accessible name."""
    return page.get_by_role("link", name=name, exact=True)


def fact(region: Any, label: str) -> Any:
    """Locates the value of a term in a description list."""
    return region.locator(f'dt:text-is("{label}") + dd')


def activate(page: Any, control: Any) -> int:
    """Presses Enter on a control, waits for the next page, and returns its HTTP status."""
    with page.expect_navigation() as navigation:
        control.press("Enter")
    return int(navigation.value.status)


def press(page: Any, name: str) -> int:
    """Activates a button by its accessible name."""
    return activate(page, button(page, name))


def tab_to(page: Any, control: Any) -> None:
    """Moves the focus to a control with the Tab key alone."""
    expect(control).to_be_visible()
    for _ in range(80):
        if control.evaluate("control => control === document.activeElement"):
            return
        page.keyboard.press("Tab")
    raise AssertionError(f"{control} cannot be reached by keyboard")


def tab_and_activate(page: Any, control: Any) -> None:
    """Activates a control, which must be reachable with the Tab key."""
    tab_to(page, control)
    with page.expect_navigation():
        page.keyboard.press("Enter")


def enter(page: Any, label: str, text: str) -> None:
    """Replaces the text of a field, which must be reachable with the Tab key."""
    tab_to(page, page.get_by_label(label, exact=True))
    page.keyboard.press("Control+A")
    page.keyboard.insert_text(text)


def refreshes(page: Any, count: int = 2) -> None:
    """Waits for refreshes. After two, the page shows an answer that was requested after this call."""
    for _ in range(count):
        page.wait_for_event("request", lambda request: request.resource_type == "xhr")


class ConsoleTest(unittest.TestCase):
    """A test fails if one of its pages logs an error, violates its policy, opens a dialog or asks another origin."""

    settings: ClassVar[str] = ""
    users: ClassVar[Mapping[str, str]] = {}
    server: ClassVar[Instance]
    maxDiff = None

    @classmethod
    def setUpClass(cls) -> None:
        folder = cls.enterClassContext(tempfile.TemporaryDirectory(prefix="hw-console."))
        cls.server = Instance(Path(folder), cls.settings, cls.users)
        cls.addClassCleanup(cls.server.kill)
        cls.server.start()

    def setUp(self) -> None:
        self.complaints: list[str] = []
        self.tolerated: list[str] = []
        self.addCleanup(self.assert_no_complaints)

    def assert_no_complaints(self) -> None:
        unexpected = [it for it in self.complaints if not any(re.search(known, it) for known in self.tolerated)]
        self.assertEqual(unexpected, [])
        self.assertNotRegex(self.server.logged(), "could not be rendered|panicked")

    def tolerate_status(self, status: int) -> None:
        """Accepts the error that Chromium logs for each response with this status."""
        self.tolerated.append(f"responded with a status of {status} ")

    def open(self, path: str = "", user: str | None = ADMIN, **options: object) -> Any:
        """Opens a page of the console in a new profile, in which `user` is logged in if the server has users."""
        context = chromium().new_context(base_url=f"{self.server.url}/console/", **{"viewport": DESKTOP, **options})
        self.addCleanup(context.close)
        context.set_default_timeout(TIMEOUT * 1000)
        context.add_init_script(PAGE_SETUP)
        if user and self.users:
            context.request.post("login", form={"password": self.server.tokens[user]}, max_redirects=0)
        page = context.new_page()
        complain, own = self.complaints.append, f"{self.server.url}/"
        page.on("console", lambda it: it.type in ("error", "warning") and complain(f"{it.text} {it.location}"))
        page.on("pageerror", lambda it: complain(f"exception: {it}"))
        page.on("dialog", lambda it: (complain(f"dialog: {it.message}"), it.dismiss()))
        page.on("request", lambda it: it.url.startswith(own) or complain(f"foreign request: {it.url}"))
        page.goto(path or ".")
        return page

    def wait_for_state(self, name: str, *states: str) -> None:
        """Waits until REST reports one of the states."""
        try:
            wait_until(f"{name} is {states}", lambda: self.server.overview(name)["state"] in states)
        except TimeoutError as error:
            self.fail(f"{error}: {self.server.overview(name)['sentence']}")

    def wait_for_record(self, topic: str, text: str) -> None:
        wait_until(f"{text!r} arrives", lambda: text in str(self.server.records(topic)))

    def assert_accessible(self, page: Any) -> None:
        """Audits the page as it is for WCAG 2.2 A and AA in both themes, and then its layout on a phone."""
        size = page.viewport_size
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            self.assertEqual(browser.violations(page, browser.WCAG_22_AA), [], f"{page.url}, {scheme}")
        page.set_viewport_size(PHONE)
        self.assertEqual(browser.violations(page, browser.TARGET_SIZE), [], f"{page.url}, on a phone")
        self.assert_fits(page)
        page.set_viewport_size(size)

    def assert_fits(self, page: Any) -> None:
        overflow = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
        self.assertEqual(overflow, 0, f"{page.url} scrolls sideways")
