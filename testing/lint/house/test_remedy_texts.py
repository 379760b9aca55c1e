"""The rule on spelled commands and flags finds what it should."""

import unittest

from testing.lint.house import remedy_texts

PATH = "crates/sources/postgres/src/error.rs"
PATCH = 'stop(code, format!("run highwater connector patch {name} a=b"))'


def findings(text, path=PATH, permitted=None):
    return list(remedy_texts.findings({path: text}, permitted or {}))


class RemedyTexts(unittest.TestCase):
    def test_a_spelled_step_is_reported_with_its_line_and_type(self):
        for text, expected in [
            (f"\n{PATCH}", "line 2: write this command or flag with remedy::Action"),
            ('f("run highwater connector \\\n    delete <connector>")', "remedy::Action"),
            ('["highwater connector restart", name].join(" ")', "remedy::Action"),
            ('error.remedy("add --exclude-tables")', "remedy::Choice"),
            (f"#[cfg(test)]\nmod tests {{}}\n{PATCH}", "line 3"),
        ]:
            with self.subTest(text):
                (finding,) = findings(text)
                self.assertIn(expected, finding)

    def test_other_text_passes(self):
        for text in [
            'format!("run {}", Action::set("a", "b"))',
            '"highwater connector show NAME prints it"',
            '"pg_dump --schema-only"',
            "// highwater connector patch {name} --tables",
            f"#[cfg(test)]\nmod tests {{ {PATCH} }}",
        ]:
            with self.subTest(text):
                self.assertEqual(findings(text), [])

    def test_only_the_commands_on_files_are_checked(self):
        self.assertEqual(findings(PATCH, "crates/highwater/src/cli/connector/mod.rs"), [])
        self.assertEqual(len(findings(PATCH, "crates/highwater/src/cli/pipelines/run.rs")), 1)

    def test_the_list_must_be_exact(self):
        self.assertEqual(findings(PATCH, permitted={PATH: 1}), [])
        self.assertEqual(len(findings(f"{PATCH}; {PATCH}", permitted={PATH: 1})), 2)
        self.assertIn("lower the entry", findings("", permitted={PATH: 1})[0])
