"""The check against searching Highwater's own messages."""

import tomllib
import unittest

from testing.lint.house.message_searches import LIST, PHRASES_FILE, findings

PATH = "crates/a/src/guard.rs"
SEARCH = 'text.contains("matches no")'


def check(body, permitted=None, path=PATH):
    sources = {path: f"fn decide() {{\n{body}\n}}\n", "crates/a/src/lib.rs": 'const GONE: &str = "is gone";'}
    return list(findings(sources, permitted or {}))


class MessageSearches(unittest.TestCase):
    def test_a_search_for_a_phrase_or_in_a_message_is_found(self):
        for body in (
            SEARCH,
            "line.ends_with(crate::GONE)",
            'line.strip_suffix(&format!("; then {restart}"))',
            "error.what.contains(key)",
            "error.kept.find(word)",
            'plain(&finding["do"]).contains(PASSWORD)',
            'error\n    .to_string()\n    .starts_with("timeout")',
            'format!("{error}").contains("timeout")',
            'text.replace(key, "--tables")',
            'text.replace("database.hostname", "the host")',
            'help.contains("PEM")',
            "self.reason == GONE",
            f"#[cfg(test)]\nmod tests {{ fn f() {{}} }}\n{SEARCH}",
        ):
            with self.subTest(body):
                [finding] = check(body)
                self.assertRegex(finding, rf"^{PATH} decide, line \d: searches a message")

    def test_other_text_comments_and_tests_are_ignored(self):
        for body in (
            'key.starts_with("column.")',
            'sql.replace("{partition key}", KEY)',
            "self.remedy.replace(CONNECTOR_NAME, name)",
            'cx.warnings.replace("locked tables", notice)',
            "self.reason == Reason::Gone",
            f"// {SEARCH}",
            f"#[cfg(test)]\nmod tests {{ fn f() {{ {SEARCH} }} }}",
        ):
            self.assertEqual(check(body), [], body)
        for path in ("crates/a/tests/t.rs", "crates/a/src/guard/tests.rs"):
            self.assertEqual(check(SEARCH, path=path), [], path)

    def test_a_filter_with_a_phrase_is_found_in_a_template(self):
        path = "crates/a/templates/page.html"
        template = '{% macro advice(text) %}{{ text | split("`") }}\n{{ text | split("; or, ") }}{% endmacro %}'
        [finding] = findings({path: template}, {})
        self.assertRegex(finding, rf"^{path} advice, line 2: searches a message")

    def test_a_phrase_of_a_remedy_is_written_only_with_its_constant(self):
        phrases = {PHRASES_FILE: 'fn text(self) {\n    Self::Restart => "restart the task",\n    }'}
        for code, count in (
            ('"fix it, then restart the \\\n    task"', 1),
            ('"fix it, then {RESTART_TASK}" // or restart the task', 0),
            ('#[cfg(test)]\nmod tests { "restart the task" }', 0),
        ):
            self.assertEqual(len(list(findings(phrases | {PATH: code}, {}))), count, code)

    def test_an_entry_permits_exactly_its_count(self):
        one = {f"{PATH} decide": 1}
        self.assertEqual(check(SEARCH, one), [])
        self.assertEqual(len(check(f"{SEARCH} || {SEARCH}", one)), 2)
        [stale] = check("", one)
        self.assertIn("remove the entry", stale)

    def test_the_list_of_searches_in_own_messages_does_not_grow(self):
        groups = tomllib.loads(LIST.read_text())
        own = [group for name, group in groups.items() if name not in ("released", "foreign")]
        self.assertLessEqual(sum(sum(group.values()) for group in own), 18)
        self.assertEqual(set(groups), {"encoded", "names", "secrets", "other", "released", "foreign"})
