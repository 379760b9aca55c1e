"""`.ci/run` reuses the build of another clone, and tests exactly the checked-out commit."""

# suite: part=suite/ci system

import fcntl
import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from testing.support.paths import REPOSITORY
from testing.support.waiting import wait_until

FILES = {
    ".gitignore": "/target\n/ignored\n",
    "Cargo.toml": 'package = { name = "sample", edition = "2024" }\n[workspace]\n',
    "Makefile": "test:\n\t@cargo build --offline\n\t@echo tiers=$$TIERS parts=$$PARTS.\n\t@target/debug/sample\n",
    "src/main.rs": 'fn main() { print!(include_str!("word")) }',
    "src/word": "one",
}


class KeptBuild(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="highwater ci ")))
        self.checkout = self.folder / "highwater/ci/checkout"
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "MAKE"))}
        self.env.update(XDG_CACHE_HOME=str(self.folder), GIT_CONFIG_GLOBAL=os.devnull, CARGO_TERM_COLOR="never")
        self.env.pop("CI", None)

        self.clone = self.folder / "first"
        shutil.copytree(REPOSITORY / ".ci", self.clone / ".ci")
        shutil.copy(REPOSITORY / "rust-toolchain.toml", self.clone)
        (self.clone / "src").mkdir()
        self.git("init")
        self.commit(FILES)
        self.assertIn("Compiling", self.expect("one"))

    def git(self, *words):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *words]
        subprocess.run(command, cwd=self.clone, env=self.env, check=True, capture_output=True)

    def commit(self, files):
        for name, text in files.items():
            (self.clone / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--message=Change")

    def start(self):
        command = ["bash", self.clone / ".ci/run"]
        return subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def expect(self, last_line, code=0):
        with self.start() as run:
            output = run.stdout.read()
        self.assertEqual(run.returncode, code, output)
        self.assertIn(last_line, output.splitlines()[-1])
        return output

    def test_a_new_clone_compiles_nothing(self):
        self.commit({"README": "Not compiled."})
        self.git("clone", "--depth=1", self.clone.as_uri(), "../second")
        shutil.rmtree(self.clone)
        self.clone = self.folder / "second"
        self.assertNotIn("Compiling", self.expect("one"))

    def test_a_run_by_hand_prepares_the_build_of_ci(self):
        self.env["CI"] = "true"
        self.assertNotIn("Compiling", self.expect("one"))

    def test_other_content_is_compiled_however_old_its_files_are(self):
        self.commit({"src/word": "two"})
        os.utime(self.clone / "src/word", (1, 1))
        self.expect("two")

        self.git("checkout", "HEAD~")
        self.expect("one")

    def test_a_build_from_the_future_is_not_trusted(self):
        tomorrow = time.time() + 86_400
        for path in (self.checkout / "target").rglob("*"):
            os.utime(path, (tomorrow, tomorrow))
        self.commit({"src/word": "two"})
        self.expect("two")

    def test_uncommitted_files_and_leftovers_are_not_tested(self):
        for folder in (self.clone, self.checkout):
            for name in ("src/word", "build.rs", "ignored"):
                (folder / name).write_text("two")

        self.assertIn("uncommitted changes are not tested", self.expect("one"))
        self.assertFalse((self.checkout / "ignored").exists())

    def test_a_cache_that_a_crash_has_damaged_is_replaced(self):
        for name in ("index", "index.lock", "HEAD"):
            (self.checkout / ".git" / name).write_text("")
            self.commit({"src/word": name})
            self.expect(name)

    def test_a_removed_file_or_program_is_gone(self):
        self.commit({"Cargo.toml": FILES["Cargo.toml"].replace("sample", "renamed")})
        self.assertIn("target/debug/sample", self.expect("make", code=2))

        self.git("rm", "src/word")
        self.commit({})
        self.assertIn("couldn't read", self.expect("make", code=2))

    def test_the_environment_does_not_choose_the_tests(self):
        self.env.update(PARTS="few", TIERS="lint", CARGO_TARGET_DIR=str(self.folder / "other"))
        self.assertIn("tiers=test,lint,system parts=.", self.expect("one"))

    def test_a_second_run_waits_before_it_changes_a_file(self):
        self.commit({"src/word": "two"})
        with open(self.checkout.with_name("lock")) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            run = self.enterContext(self.start())
            waiter = re.compile(rf"-> FLOCK .*:{os.fstat(lock.fileno()).st_ino} ")
            locks = Path("/proc/locks")
            wait_until("the run waits or ends", lambda: run.poll() is not None or waiter.search(locks.read_text()))
            self.assertEqual((self.checkout / "src/word").read_text(), "one")
        self.assertTrue(run.stdout.read().endswith("two"))
