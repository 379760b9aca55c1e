"""Checks that no selection of packages makes Cargo compile a dependency a second time with other features."""

# suite: part=features full

import subprocess
import sys

from testing.support import cargo
from testing.support.paths import REPOSITORY

# They take minutes to compile, so plain `cargo test` and `make test` must not need them.
SLOW = {"kafka-protocol", "libsqlite3-sys", "rdkafka-sys"}
OPTIONAL_MEMBERS = {"highwater-bench-tools", "highwater-client", "highwater-interop", "highwater-kafka-load"}


def compiled(*selection: str) -> set[str]:
    """Returns each package that a selection compiles, with its features."""
    command = ["cargo", "tree", "--locked", "--prefix=none", "--format={p} [{f}]", *selection]
    lines = subprocess.check_output(command, cwd=REPOSITORY, text=True).splitlines()
    return {line.removesuffix(" (*)") for line in lines if line}


def findings() -> list[str]:
    """Returns everything that breaks a rule."""
    # Only the program itself is compiled twice, because the demo leaves out its optional connectors.
    everything = compiled("--workspace") | compiled(*cargo.SMALLEST_PROGRAM, "--depth=0")
    selections = {f"cargo test -p {it.package}": [f"--package={it.package}"] for it in cargo.targets()}
    selections["cargo build"] = ["--edges=no-dev"]
    selections["make demo-mysql"] = ["--edges=no-dev", "--package=highwater", f"--package={cargo.WORKSPACE_HACK}"]
    selections["make demo"] = ["--edges=no-dev", *cargo.SMALLEST_PROGRAM]
    found = [
        f"`{command}` compiles {package} again; see testing/support/workspace-hack/src/lib.rs"
        for command, selection in selections.items()
        for package in sorted(compiled(*selection) - everything)
    ]
    slow = SLOW.intersection(package.split()[0] for package in compiled())
    found += [f"a default member needs {package}; move that test to testing/peers/interop" for package in sorted(slow)]
    left_out = {it.package for it in cargo.targets() if not it.is_default_member} - OPTIONAL_MEMBERS
    return found + [f"add {package} to default-members in Cargo.toml" for package in sorted(left_out)]


if __name__ == "__main__":
    sys.exit("\n".join(findings()) or 0)
