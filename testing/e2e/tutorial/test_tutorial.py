"""How the tutorial is read, and what its texts stand for."""

# suite: part=docs static lint

import subprocess
import unittest
from unittest import mock

from testing.e2e.tutorial import tutorial

PAGE = "```sh\none\n```\n\n```text\n1\n```\n\n```console\n$ no\n```\n\n```sh\ntwo\n```\n"


class Reading(unittest.TestCase):
    """Blocks of the page."""

    def test_a_text_belongs_to_the_commands_before_it(self):
        self.assertEqual(tutorial.steps(PAGE), [("one\n", "1\n"), ("two\n", None)])

    def test_every_chapter_of_the_guide_is_run_once(self):
        self.assertEqual(sorted(tutorial.chapters()), sorted((tutorial.DOCS / tutorial.GUIDE).glob("*.md")))


class Comparing(unittest.TestCase):
    """What was printed, and what the page shows."""

    def test_an_ellipsis_stands_for_anything(self):
        for shown, printed in (("a…z\n", "a 123 z\n"), ("…\nend\n", "x\ny\nend\n"), ("…\nend\n", "end\n")):
            self.assertFalse(tutorial.different(shown, printed), printed)

    def test_everything_else_must_be_there(self):
        for shown, printed in (("a\n", "b\n"), ("a\n", "a\nb\n"), ("a\nb\n", "a\n"), ("a…z\n", "a\nz\n"), ("a\n", "")):
            self.assertTrue(tutorial.different(shown, printed), printed)

    def test_what_the_page_does_not_show_is_not_compared(self):
        self.assertFalse(tutorial.different(None, "noise\n"))


class Waiting(unittest.TestCase):
    """The time limit applies to each block."""

    def timeouts_before_giving_up(self, *marks):
        """The shell never ends, and has printed these numbers of marks at its timeouts."""
        child, output = mock.Mock(), mock.Mock()
        child.wait.side_effect = subprocess.TimeoutExpired("bash", 1)
        output.read_bytes.side_effect = [tutorial.MARK.encode() * count for count in marks]
        tutorial.wait_while_blocks_end(child, output)
        return child.wait.call_count

    def test_a_slow_page_runs_on_until_a_block_hangs(self):
        self.assertEqual(self.timeouts_before_giving_up(0), 1)
        self.assertEqual(self.timeouts_before_giving_up(3, 4, 9, 9), 4)


if __name__ == "__main__":
    unittest.main()
