"""The release scripts reject a wrong tag and an incomplete release, and pack an archive on each architecture."""

# suite: part=release-scripts static system

import os
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

from testing.support.paths import REPOSITORY

VERSION = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
MANIFESTS = ["Cargo.toml", "clients/python/pyproject.toml", "clients/typescript/package.json"]
LOADERS = {"x86_64": "/lib64/ld-linux-x86-64.so.2", "aarch64": "/lib/ld-linux-aarch64.so.1"}


def script(name, *arguments, root=REPOSITORY, **variables):
    command = [root / "packaging" / name, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=os.environ | variables)


class Release(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def assert_rejected(self, done, reason):
        self.assertEqual(done.returncode, 1)
        self.assertIn(reason, done.stderr)

    def pack(self, architecture, library):
        """Packs a stand-in binary on a simulated machine, on which it is linked with the library."""
        for name, output in {"uname": architecture, "ldd": library, "highwater": "GLIBC_2.36"}.items():
            (self.folder / name).write_text(f"#!/bin/sh\necho {output}\n")
            (self.folder / name).chmod(0o755)
        return script("dist.sh", HIGHWATER_BUILT=str(self.folder), PATH=f"{self.folder}:{os.environ['PATH']}")

    def test_the_tag_must_equal_the_version(self):
        done = script("version.sh", f"v{VERSION}")
        self.assertEqual((done.returncode, done.stdout), (0, f"{VERSION}\n"), done.stderr)
        for tag in ("", VERSION, f"v{VERSION}-rc1"):
            self.assert_rejected(script("version.sh", tag), f"requires v{VERSION}")

    def test_every_manifest_must_have_the_version(self):
        subprocess.check_call(["cp", "--parents", "packaging/version.sh", *MANIFESTS, self.folder], cwd=REPOSITORY)
        for name in MANIFESTS:
            manifest = self.folder / name
            manifest.write_text(manifest.read_text().replace(VERSION, "0.0.1"))
            self.assert_rejected(script("version.sh", f"v{VERSION}", root=self.folder), f"{name} requires v0.0.1")
            shutil.copy(REPOSITORY / name, manifest)

    def test_a_binary_that_needs_another_library_is_rejected(self):
        self.assert_rejected(self.pack("aarch64", "libssl.so.3"), "libssl.so.3")

    def test_checksums_require_and_cover_every_file(self):
        dist = self.folder / "dist"
        for architecture, loader in LOADERS.items():
            done = self.pack(architecture, loader)
            self.assertEqual(done.returncode, 0, done.stderr)
        images = [f"highwater-{VERSION}-{architecture}-image.tar.gz" for architecture in LOADERS]
        for name in [*images, f"highwater_client-{VERSION}-py3-none-any.whl", f"highwater-client-{VERSION}.tgz"]:
            self.assert_rejected(script("checksums.sh", dist), f"{name} is missing")
            (dist / name).write_text(name)
        self.assertEqual(script("checksums.sh", dist).returncode, 0)
        checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=dist, text=True)
        self.assertEqual(len(checked.splitlines()), 6)
