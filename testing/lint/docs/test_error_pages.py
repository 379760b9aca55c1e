"""Tests error_pages.py on a small manual in a temporary folder."""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path

from testing.lint.docs import error_pages
from testing.lint.docs.error_pages import FOOTER, INDEX, PAGES, SOURCE, SUMMARY

TOML = """
intro = "All codes."

[text]
position = "The position."
position_and_log = "{{position}} The log."

[[section]]
title = "PostgreSQL"
intro = "Task errors."
kept = "{{position_and_log}}"
retry = "Automatic."

[section.SLOT_LOST]
summary = "The slot is lost."
cause = "WAL was removed."
action = 'Send {"a": {"b": 1}}.'

[section.CONFIG]
summary = "A key is invalid."
cause = "A typo."
kept = "Everything."
retry = ""
action = "Fix the key."
"""
BEFORE = "- [Glossary](glossary.md)\n- [Error codes](reference/errors.md)\n"
AFTER = "- [Design](design.md)\n  - [Log](log.md)\n"


class ErrorPages(unittest.TestCase):
    def setUp(self):
        self.docs = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.docs / SOURCE).parent.mkdir()
        (self.docs / SOURCE).write_text(TOML)
        (self.docs / SUMMARY).write_text(BEFORE + "  - [OLD](reference/errors/OLD.md)\n" + AFTER)
        self.assertEqual(self.run_script()[0], 0)

    def run_script(self, *arguments):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            return error_pages.main(list(arguments), self.docs), output.getvalue()

    def files(self):
        return {path: path.read_text() for path in self.docs.rglob("*.md")}

    def test_a_page_has_section_defaults_and_shared_texts(self):
        self.assertEqual(
            (self.docs / PAGES / "SLOT_LOST.md").read_text(),
            "# SLOT_LOST\n\nThe slot is lost.\n\n**Cause.** WAL was removed.\n\n"
            "**What is safe.** The position. The log.\n\n**Retry.** Automatic.\n\n"
            '## What to do\n\nSend {"a": {"b": 1}}.\n\n' + FOOTER + "\n",
        )

    def test_an_entry_overrides_or_clears_a_default(self):
        self.assertIn("**What is safe.** Everything.\n\n## What to do", (self.docs / PAGES / "CONFIG.md").read_text())

    def test_the_index_lists_the_codes_of_a_section_by_name(self):
        self.assertEqual(
            (self.docs / INDEX).read_text(),
            "# Error codes\n\nAll codes.\n\n## PostgreSQL\n\nTask errors.\n\n"
            "[CONFIG](errors/CONFIG.md),\n[SLOT_LOST](errors/SLOT_LOST.md)\n\n" + FOOTER + "\n",
        )

    def test_the_index_explains_a_numbered_code(self):
        (self.docs / SOURCE).write_text(TOML.replace("section.CONFIG", "section.CDC-1001"))
        self.run_script()
        self.assertIn("\n- [CDC-1001](errors/CDC-1001.md): A key is invalid.\n", (self.docs / INDEX).read_text())

    def test_only_the_error_lines_of_the_summary_change(self):
        lines = "  - [CONFIG](reference/errors/CONFIG.md)\n  - [SLOT_LOST](reference/errors/SLOT_LOST.md)\n"
        self.assertEqual((self.docs / SUMMARY).read_text(), BEFORE + lines + AFTER)

    def test_check_reports_each_stale_file_and_generating_repairs_it(self):
        generated = self.files()
        for path, text in (
            (PAGES / "CONFIG.md", "edited"),
            (PAGES / "CONFIG.md", None),
            (PAGES / "ORPHAN.md", "# ORPHAN\n"),
            (INDEX, "edited"),
            (SUMMARY, BEFORE + AFTER),
        ):
            with self.subTest(path=path, text=text):
                if text is None:
                    (self.docs / path).unlink()
                else:
                    (self.docs / path).write_text(text)
                stale = self.files()
                status, output = self.run_script("--check")
                self.assertEqual(status, 1)
                self.assertIn(f"docs/{path} is out of date", output)
                self.assertEqual(self.files(), stale)
                self.assertEqual(self.run_script(), (0, "1 files changed\n"))
                self.assertEqual(self.files(), generated)
                self.assertEqual(self.run_script("--check")[0], 0)

    def test_a_mistake_in_the_source_is_reported_and_nothing_is_written(self):
        generated = self.files()
        for old, new, message in (
            ('cause = "A typo."', "", "CONFIG lacks cause"),
            ('kept = "Everything."', 'kept = ""', "CONFIG lacks kept"),
            ('retry = ""', 'retries = ""', "CONFIG has unknown keys: retries"),
            ('retry = ""', "retry = false", "CONFIG: retry must be a string"),
            ("A typo.", "{{typo}}", "{{typo}}, which is not in [text]"),
            ("The position.", "{{position_and_log}}", "refers to itself"),
            ("{{position}} ", "", "unused names: position"),
            ("A key is invalid.", "A | B", "summary must be one line"),
            ("A key is invalid.", "[A](A.md)", "summary must be one line"),
            ("section.CONFIG", "section.slot_lost", "slot_lost is defined twice"),
            ("section.CONFIG", 'section."../CONFIG"', "is not a valid code"),
            ("section.CONFIG", "CONFIG", "the top level has unknown keys: CONFIG"),
            ('title = "PostgreSQL"', "", "needs a title"),
            ('"A typo."', '"A typo.', "line 21"),
            (TOML, "", "there is no [[section]]"),
        ):
            (self.docs / SOURCE).write_text(TOML.replace(old, new))
            for arguments in ([], ["--check"]):
                with self.subTest(message=message, arguments=arguments):
                    status, output = self.run_script(*arguments)
                    self.assertEqual(status, 1)
                    self.assertIn(message, output)
                    self.assertEqual(self.files(), generated)

    def test_a_summary_without_the_index_is_rejected(self):
        (self.docs / SUMMARY).write_text(AFTER)
        self.assertIn("exactly one top-level item", error_pages.check(self.docs)[0])


if __name__ == "__main__":
    unittest.main()
