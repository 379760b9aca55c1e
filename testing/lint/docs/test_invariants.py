"""Tests of invariants.py."""

import unittest

from testing.lint.docs import invariants


class Citations(unittest.TestCase):
    """Which texts count as citations and as entries."""

    def test_only_headings_define_rules(self) -> None:
        self.assertEqual(invariants.defined("## Log\n\n### L1\n\nUnlike L2, it holds.\n"), {"L1"})

    def test_each_form_of_citation_is_found(self) -> None:
        for text in ("(rule P4)", "Rules L1, P4", "rules L1 to P4", "rule\n    /// P4", "| a | L1, P4 | b |"):
            self.assertEqual(list(invariants.undefined(f"\n{text}", {"L1"})), [(2, "P4")], text)

    def test_other_names_are_not_citations(self) -> None:
        self.assertEqual(list(invariants.undefined('table T9, "%C3%A9", rule L1', {"L1"})), [])
