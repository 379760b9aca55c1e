"""The rules for modules named `internal`."""

import unittest

from testing.lint.house.internal_modules import findings

LIBRARY = "crates/a/src/lib.rs"
EXAMPLES = [
    "testing/examples/json-destination/src/kind.rs",
    "testing/e2e/conformance/tests/example/source.rs",
    "crates/client/examples/follow.rs",
]
USES = [
    "\nuse highwater_cdc::internal::Plan;",
    "\nuse highwater_cdc::internal;",
    "use highwater_cdc::{\n    Op, internal as shared,\n};",
    "fn f() {\n    highwater_cdc::internal::plan();\n}",
]


def reported_lines(path, code):
    return [int(finding.split(":")[1]) for finding in findings({path: code})]


class InternalModules(unittest.TestCase):
    def test_a_visible_module_is_reported(self):
        for before in ("", "/// Not #[doc(hidden)]", "#[doc(hidden)] pub mod old;", "#[cfg(unix)]"):
            with self.subTest(before):
                self.assertEqual(reported_lines(LIBRARY, f"{before}\npub mod internal {{}}"), [2])

    def test_hidden_private_and_other_modules_are_allowed(self):
        for code in (
            '#[doc(hidden)]\n/// Shared items.\n#[path = "a].rs"]\npub mod internal;',
            "mod internal;",
            "pub(crate) mod internal;",
            "pub mod internal_topic;",
        ):
            with self.subTest(code):
                self.assertEqual(reported_lines(LIBRARY, code), [])

    def test_a_use_in_an_example_is_reported(self):
        for path in EXAMPLES:
            for code in USES:
                with self.subTest(path=path, code=code):
                    self.assertEqual(reported_lines(path, code), [2])

    def test_a_use_in_a_crate_is_allowed(self):
        self.assertEqual(reported_lines(LIBRARY, "\n".join(USES)), [])

    def test_the_word_alone_is_allowed_in_an_example(self):
        code = 'use a::Error;\n// Do not use a::internal::b.\nlet internal = Error::internal("a::internal::b");'
        self.assertEqual(reported_lines(EXAMPLES[0], code), [])
