"""Compares two versions of small crates, which the real rustdoc documents. Each case is one module."""

# suite: part=released/rust-api-rules static

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from testing.released.rust_api import RUSTDOC
from testing.released.rustdoc.compare import breaks
from testing.released.rustdoc.workspace import Workspace
from testing.support.paths import REPOSITORY

STRUCT = "pub struct S { pub a: u8 }"
METHOD = "impl S { pub fn new() -> Self { loop {} } }"
USER = "pub fn f(_: S) {} pub trait T {} impl T for S {}"
INTERNAL = "#[doc(hidden)] pub mod internal"
OLD_NAME = "#[doc(hidden)] #[deprecated] pub type S = internal::S;"

# The crate into which the later version moves items.
LOWER = f"""
    mod private {{ {STRUCT} {METHOD} }}
    pub use private::S as Moved;
    pub mod whole {{ {STRUCT} pub fn f() {{}} }}
    pub struct Grown {{ pub a: u8, pub b: u8 }}
    {INTERNAL} {{ pub struct Shared; }}
"""

# The released code, the later code, and a part of the finding.
BREAKING = {
    "new_field": (STRUCT, "pub struct S { pub a: u8, pub b: u8 }", "was `{ a }`, is `{ a, b }`"),
    "private_field": (STRUCT, "pub struct S { pub a: u8, b: u8 }", "(exhaustive fields): removed"),
    "tuple_field": ("pub struct S(pub u8);", "pub struct S(pub u8, u8);", "(exhaustive fields): removed"),
    "field_type": (STRUCT, "pub struct S { pub a: u16 }", "was `u8`, is `u16`"),
    "non_exhaustive": (STRUCT, f"#[non_exhaustive] {STRUCT}", "(exhaustive fields): removed"),
    "new_variant": ("pub enum E { A }", "pub enum E { A, B }", "was `A`, is `A, B`"),
    "variant_field": ("pub enum E { A {} }", "pub enum E { A { b: u8 } }", "E::A (exhaustive fields)"),
    "discriminant": ("pub enum E { A = 1 }", "pub enum E { A = 2 }", "was `1`, is `2`"),
    "function": ("pub fn f() {}", "pub(crate) fn f() {}", "f (function): removed"),
    "hidden": ("#[doc(hidden)] pub type A = u8;", "", "A (type_alias): removed"),
    "method": (STRUCT + METHOD, STRUCT, "S::new (function): removed"),
    "argument": ("pub fn f(_: &u8) {}", "pub fn f(_: &mut u8) {}", "is `fn(&mut u8) -> ()`"),
    "result": ("pub fn f() -> Vec<u8> { vec![] }", "pub fn f() -> Vec<i8> { vec![] }", "Vec<i8>"),
    "asynchronous": ("pub fn f() {}", "pub async fn f() {}", "is `async fn"),
    "not_const": ("pub const fn f() {}", "pub fn f() {}", "(const qualifier): removed"),
    "array": ("pub const A: [u8; 1] = [0];", "pub const A: [u8; 2] = [0, 0];", "is `[u8; 2]`"),
    "bound": ("pub fn f<T>() {}", "pub fn f<T: Send>() {}", "where T: core::marker::Send"),
    "derive": (f"#[derive(Clone)] {STRUCT}", STRUCT, "Clone): removed"),
    "not_send": ("pub struct S(u8);", "pub struct S(std::rc::Rc<u8>);", "Send): removed"),
    "required": ("pub trait T {}", "pub trait T { fn f(&self); }", "T::f: needs a default"),
    "lost_default": ("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "T::f: needs a default"),
    "supertrait": ("pub trait T {}", "pub trait T: Send {}", "(supertraits)"),
    "not_dyn": ("pub trait T {}", "pub trait T { fn f() {} }", "(use with dyn): removed"),
    "split": ("pub struct A; pub use A as B;", "pub struct A; pub struct B;", "B (struct): was"),
    "grown": (STRUCT, "pub use lower::Grown as S;", "was `{ a }`, is `{ a, b }`"),
    "made_internal": (STRUCT, f"{INTERNAL} {{ {STRUCT} }}", "S (struct): removed"),
    "internal_export": (
        f"{INTERNAL} {{ #[derive(Clone)] {STRUCT} }} pub use internal::S;",
        f"{INTERNAL} {{ {STRUCT} }} pub use internal::S;",
        "Clone): removed",
    ),
    "internal_glob": (
        f"{INTERNAL} {{ pub fn f() {{}} }} pub use internal::*;",
        f"{INTERNAL} {{}} pub use internal::*;",
        "internal_glob::f (function): removed",
    ),
    "internal_alias": (
        f"{INTERNAL} {{ {STRUCT} {METHOD} }} {OLD_NAME}",
        f"{INTERNAL} {{ {STRUCT} }} {OLD_NAME}",
        "internal_alias::S::new (function): removed",
    ),
    "internal_method": (f"{STRUCT} {INTERNAL} {{ use super::S; {METHOD} }}", STRUCT, "S::new (function): removed"),
    "private_internal": ("mod internal { pub fn f() {} } pub use internal::f;", "", "f (function): removed"),
    "visible_internal": ("pub mod internal {}", f"{INTERNAL} {{}}", "internal (module): removed"),
    "hidden_module": ("#[doc(hidden)] pub mod old {}", "", "old (module): removed"),
}

COMPATIBLE = {
    "additions": (STRUCT, f"#[derive(Clone)] {STRUCT} {METHOD} {USER}"),
    "open_struct": ("pub struct S { a: u8 }", "pub struct S { pub b: u8, c: u8 }"),
    "open_enum": ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"),
    "new_default": ("pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"),
    "spelling": ("pub fn f<T: Send>(a: &T) {}", "#[deprecated] pub const fn f<T>(b: &T) where T: Send {}"),
    "alias": ("pub fn f(_: Result<u8, i8>) {}", "pub type R<T, E = i8> = Result<T, E>; pub fn f(_: R<u8>) {}"),
    "never": ("pub fn f() -> std::convert::Infallible { loop {} }", "pub fn f() -> ! { loop {} }"),
    "manual_clone": (
        "#[derive(Clone, Copy)] pub struct S;",
        "#[derive(Copy)] pub struct S; impl Clone for S { fn clone(&self) -> S { S } }",
    ),
    "renamed": (STRUCT + USER, f"pub struct New {{ pub a: u8 }} pub type S = New; {USER}"),
    "moved": (STRUCT + METHOD + USER, f"pub use lower::Moved as S; {USER}"),
    "moved_module": (f"pub mod m {{ {STRUCT} }}", "pub use lower::whole as m;"),
    "glob": (STRUCT + "pub fn f() {}", "pub use lower::whole::*;"),
    "internal_removed": (f"{INTERNAL} {{ {STRUCT} {METHOD} {USER} pub mod deep {{ pub struct D; }} }}", ""),
    "internal_list": (f"mod private {{ pub struct Listed; }} {INTERNAL} {{ pub use super::private::Listed; }}", ""),
    "internal_trait": (f"{STRUCT} {INTERNAL} {{ pub trait I {{}} impl I for super::S {{}} }}", STRUCT),
    "internal_argument": (
        f"{STRUCT} {INTERNAL} {{ pub struct A; }} pub trait T<X> {{}} impl T<&internal::A> for S {{}}",
        f"{STRUCT} pub trait T<X> {{}}",
    ),
    "still_exported": (STRUCT + METHOD + USER, f"{INTERNAL} {{ {STRUCT} {METHOD} {USER} }} pub use internal::*;"),
    "still_aliased": (STRUCT + METHOD, f"{INTERNAL} {{ {STRUCT} {METHOD} }} {OLD_NAME}"),
    "moved_internal": ("pub struct Shared;", "pub use lower::internal::Shared;"),
    "also_internal": (
        "mod private { pub struct P; } pub fn f(_: private::P) {}",
        f"mod private {{ pub struct P; }} pub fn f(_: private::P) {{}} {INTERNAL} {{ pub use super::private::P; }}",
    ),
}


def document(folder, crate, code, *options):
    source = folder / f"{crate}.rs"
    source.write_text(code)
    options = [source, "--edition=2024", "--crate-type=lib", "--cap-lints=allow", "--out-dir", folder, *options]
    subprocess.run(["rustc", "--emit=metadata", *options], cwd=REPOSITORY, check=True)
    subprocess.run([RUSTDOC, *options], cwd=REPOSITORY, check=True)
    return json.loads(source.with_suffix(".json").read_text())


def modules(version):
    return "\n".join(f"pub mod {name} {{ {case[version]} }}" for name, case in (BREAKING | COMPATIBLE).items())


def is_about(case, finding):
    # A moved type is reported under its new path.
    return finding.startswith("lower::Grown" if case == "grown" else f"upper::{case}::")


class Compare(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.lower = document(folder, "lower", LOWER)
        released = document(folder, "upper", modules(0))
        current = document(folder, "upper", modules(1), f"--extern=lower={folder}/liblower.rmeta")
        cls.found = breaks(Workspace([released]), Workspace([current, cls.lower]))

    def test_each_breaking_change_is_reported(self):
        for case, (_, _, expected) in BREAKING.items():
            with self.subTest(case):
                self.assertIn(expected, "\n".join(line for line in self.found if is_about(case, line)))

    def test_no_compatible_change_is_reported(self):
        self.assertEqual([line for line in self.found if not any(is_about(case, line) for case in BREAKING)], [])

    def test_a_removed_crate_is_reported(self):
        self.assertIn("lower (module): removed", breaks(Workspace([self.lower]), Workspace([])))

    def test_of_the_hidden_modules_only_the_unstable_one_may_go(self):
        hidden = " ".join(f"#[doc(hidden)] pub mod {name} {{ {STRUCT} }}" for name in ("shape", "other"))
        released = document(self.folder, "highwater_cdc", f"pub mod rules {{ {hidden} }}")
        current = document(self.folder, "highwater_cdc", "pub mod rules {}")
        modules = {line.split("::")[2].split()[0] for line in breaks(Workspace([released]), Workspace([current]))}
        self.assertEqual(modules, {"other"})

    def test_an_unknown_format_is_rejected(self):
        with self.assertRaisesRegex(ValueError, "JSON format 1,"):
            Workspace([self.lower | {"format_version": 1}])
