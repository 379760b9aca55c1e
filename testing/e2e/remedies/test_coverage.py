"""Checks that each error code that stops a pipeline has a remedy test, and tests the reader of remedies."""

# suite: part=remedies/coverage static lint

import re
import tomllib
import unittest
from pathlib import Path

from testing.support.paths import REPOSITORY
from testing.support.remedy import PAGES, alternative, missing_from, page_of, steps, unannounced_loss

HERE = Path(__file__).resolve().parent
CATALOG = REPOSITORY / "docs" / "reference" / "errors.toml"

# The `retry` text of a code that can leave a task FAILED.
STOPS = re.compile(r"\{\{\w*fails\w*\}\}|stays FAILED|\b(?:task|connector|it) (?:then )?stops\b|^No[.,] ")
PROVOKED = re.compile(r'self\.(?:fails|follow|recover|restarts_postgres)\(\s*"([A-Z][A-Z0-9_-]+)"')

# Codes that the suite cannot provoke.
UNTESTED = {
    "CDC-2001": "needs a log that is absent from the catalog; the simulated database lists every log",
    "CDC-4003": "needs LogMiner queries that exceed 10 s; the Oracle double answers at once",
    "FILE_NOT_DURABLE": "needs a disk whose fsync fails",
    "KAFKA_AUTHENTICATION": "needs an external Kafka cluster that revokes the login of the running server",
    "TRANSACTION_TIMED_OUT": "stops a task only after two timeouts at one position, which depends on machine speed",
}


def stopping_codes() -> set[str]:
    """Returns the codes whose page says that the task stops. A section can give the default."""
    sections = tomllib.loads(CATALOG.read_text(encoding="utf-8"))["section"]
    return {
        code
        for section in sections
        for code, page in section.items()
        if isinstance(page, dict) and STOPS.search(page.get("retry", section.get("retry", "")))
    }


def provoked_codes() -> set[str]:
    return {code for path in HERE.glob("test_*.py") for code in PROVOKED.findall(path.read_text(encoding="utf-8"))}


class Coverage(unittest.TestCase):
    def test_each_stopping_code_has_a_test_or_a_reason(self) -> None:
        self.assertEqual(sorted(stopping_codes() - provoked_codes() - UNTESTED.keys()), [])

    def test_no_reason_is_stale(self) -> None:
        self.assertEqual(sorted(UNTESTED.keys() - (stopping_codes() - provoked_codes())), [])


class Reader(unittest.TestCase):
    def test_commands_end_where_the_prose_resumes(self) -> None:
        remedy = (
            "the table's owner: GRANT A, B ON \"x;y\".t TO u, then highwater offsets set shop k=a.b --reason 'a; b'. "
            "See highwater doctor, or restart the task (highwater connector restart shop): it resumes"
        )
        expected = [
            ("sql", 'GRANT A, B ON "x;y".t TO u'),
            ("shell", "highwater offsets set shop k=a.b --reason 'a; b'"),
            ("shell", "highwater connector restart shop"),
        ]
        self.assertEqual(list(steps(remedy, "shop")), expected)

    def test_one_alternative_is_chosen(self) -> None:
        remedy = "restore it; restart, or skip: one; two; to prevent this, keep it"
        self.assertEqual(
            [alternative(remedy, words) for words in ("", "skip", "absent")],
            ["restore it; restart", " skip: one; two", ""],
        )


class Pages(unittest.TestCase):
    def test_another_way_to_start_over_is_a_difference(self) -> None:
        remedy = "start over: highwater offsets set a --to snapshot --dry-run"
        self.assertEqual(missing_from(page_of("PG_SLOT_MISSING"), remedy, "a"), [])
        page = "highwater offsets delete shop\nhighwater offsets set shop lsn=0/1"
        self.assertEqual(missing_from(page, remedy, "a"), ["offsets set --to snapshot"])

    def test_keys_must_match_and_values_need_not(self) -> None:
        page = "Run `highwater connector patch shop a.b=1`."
        self.assertEqual(missing_from(page, "highwater connector patch x a.b=2 c.d=3", "x"), ["connector patch c.d"])

    def test_no_page_discards_rows_without_saying_so_first(self) -> None:
        actions = {page.stem: page_of(page.stem).partition("## What to do")[2] for page in PAGES.glob("*.md")}
        self.assertTrue(actions["PG_SLOT_MISSING"])
        self.assertEqual([code for code, text in actions.items() if unannounced_loss(code, text)], [])

    def test_the_commands_of_every_stopping_code_can_be_read(self) -> None:
        for code in stopping_codes() | provoked_codes():
            with self.subTest(code):
                self.assertEqual(missing_from(page_of(code), "", "a"), [])
