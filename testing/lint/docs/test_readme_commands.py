"""Tests of readme_commands.py."""

import unittest

from testing.lint.docs.readme_commands import HEADER, TESTS, problems, tier_of
from testing.suite.tiers import Tier

ROWS = "".join(f"| [A page](docs/a.md) | It holds. | `{command}` |\n" for command in TESTS)
README = f"{HEADER}\n|---|---|---|\n{ROWS}\n| Another | table |\n"


def report(readme: str, tier: Tier | None = Tier.SYSTEM) -> str:
    return "\n".join(problems(readme, lambda _path, _test: tier))


class Table(unittest.TestCase):
    def test_rows_whose_tests_run_in_ci_pass(self) -> None:
        self.assertEqual(report(README), "")

    def test_a_test_that_is_missing_or_outside_ci_is_reported(self) -> None:
        self.assertIn("has no test", report(README, None))
        self.assertIn("CI does not run", report(README, Tier.FULL))

    def test_a_changed_row_or_a_missing_table_is_reported(self) -> None:
        self.assertIn("has no entry", report(README.replace("demo-servicenow", "demo-oracle")))
        self.assertIn("lacks its page", report(README.replace("(docs/a.md)", "")))
        self.assertIn("no row has", report("# No table"))


class Tiers(unittest.TestCase):
    def test_a_python_test_has_the_tier_of_its_own_declaration(self) -> None:
        demos = "testing/demos/test_demos.py"
        self.assertIs(tier_of(demos, "ServiceNow.test_notices_damage"), Tier.TEST)
        self.assertIs(tier_of(demos, "Postgres.test_notices_damage"), Tier.FULL)
        self.assertIsNone(tier_of(demos, "Missing.test_notices_damage"))

    def test_an_ignored_rust_test_is_outside_ci(self) -> None:
        replay = "crates/sources/oracle/tests/oracle/replay/mod.rs"
        self.assertIs(tier_of(replay, "restart_delivers_the_unacknowledged_changes"), Tier.FULL)
