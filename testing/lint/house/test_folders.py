"""The folder rules find what they should."""

import unittest

from testing.lint.house import folders


def crate(**files):
    return {f"crates/x/src/{name.replace('__', '/')}.rs": text for name, text in files.items()}


class Folders(unittest.TestCase):
    def findings(self, sources):
        return list(folders.findings(sources))

    def test_layered_folders_pass(self):
        test_only = "//! b\n// crate::a::T\n#[cfg(test)]\nmod tests { use crate::a::T; }"
        self.assertEqual(self.findings(crate(a__mod="//! a\nuse crate::b::T;", b__mod=test_only)), [])

    def test_a_cycle_is_found_through_groups_root_files_and_re_exports(self):
        for back in ("use crate::a::T;", "use crate::{X, a::T};", "use crate::file::F;", "use crate::Exported;"):
            sources = crate(
                lib="pub use a::{Exported};",
                a__mod="//! a\nuse crate::b::T;",
                b__mod=f"//! b\n{back}",
                file="use crate::a::T;",
            )
            self.assertEqual(self.findings(sources), ["crate x: the folders a, b import each other"], back)

    def test_imports_are_not_followed_through_a_source_file(self):
        owner = "use crate::a::T; use crate::b::T;"
        files = {"a__mod": "//! a\nuse crate::b::T;", "b__mod": "//! b\nuse crate::source::Context;"}
        self.assertEqual(self.findings(crate(source=owner, **files)), [])
        self.assertEqual(len(self.findings(crate(source__mod=f"//! source\n{owner}", **files))), 1)

    def test_a_large_folder_and_a_missing_comment_are_found(self):
        files = {f"a__f{n}": "" for n in range(folders.MOST_FILES)}
        self.assertEqual(len(self.findings(crate(**files))), 0)
        self.assertEqual(len(self.findings(crate(a__mod="mod f0;", **files))), 2)
