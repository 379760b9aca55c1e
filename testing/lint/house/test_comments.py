"""The limit on doc comments that open with a question word."""

import unittest

from testing.lint.house.comments import findings

CLEAR = "/// Returns the offset.\n/// When it is unknown, returns `None`.\nfn f() {}\n// Why: speed.\n"
RIDDLE = "    /// What is kept.\n    kept: u8,\n"


class Comments(unittest.TestCase):
    def test_one_in_a_hundred_is_allowed(self):
        self.assertEqual(list(findings({"crates/a/src/lib.rs": CLEAR * 99, "crates/a/tests/t.rs": RIDDLE})), [])

    def test_each_crate_is_counted_by_itself(self):
        sources = {"crates/a/src/lib.rs": RIDDLE + CLEAR * 98, "crates/b/src/lib.rs": CLEAR * 1000}
        [finding] = findings(sources)
        self.assertRegex(finding, r"^crates/a: 1 of 99 .* crates/a/src/lib.rs:1$")
