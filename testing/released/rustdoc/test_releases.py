"""Runs the check over several releases, with stand-ins for Git and Cargo."""

# suite: part=released/rust-api-rules static

import contextlib
import io
import unittest
from unittest import mock

from testing.released import rust_api

GRAPHS = {
    "1.0.0": {"highwater-base": set(), "highwater-old": set()},
    "2.0.0": {"highwater-base": set(), "highwater-new": {"highwater-base", "serde"}},
}


class Releases(unittest.TestCase):
    def setUp(self):
        self.current_api = mock.Mock()
        self.breaks = mock.Mock(return_value=[])
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.enterContext(
            mock.patch.multiple(
                rust_api,
                RELEASES=dict.fromkeys(GRAPHS, "commit"),
                released_source=lambda release: release,
                libraries=GRAPHS.get,
                released_api=mock.MagicMock(),
                current_api=self.current_api,
                breaks=self.breaks,
            )
        )

    def test_the_work_tree_is_documented_once(self):
        self.assertTrue(rust_api.check(""))
        self.current_api.assert_called_once_with({"highwater-base", "highwater-old", "highwater-new"})

    def test_a_break_of_either_release_fails_after_both_are_compared(self):
        for found in ([["f: removed"], []], [[], ["f: removed"]]):
            self.breaks.side_effect = found
            self.assertFalse(rust_api.check(""))

        self.assertEqual(self.output.getvalue().count("since 2.0.0"), 2)

    def test_a_crate_is_compared_with_the_releases_that_have_it(self):
        self.assertEqual(rust_api.select_packages("new"), {"2.0.0": {"highwater-base", "highwater-new"}})

    def test_an_unreleased_crate_is_rejected(self):
        with self.assertRaisesRegex(ValueError, "no release has a crate other; .*highwater-new, highwater-old"):
            rust_api.check("other")
