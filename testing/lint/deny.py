"""Checks the Rust dependencies against the licences and bans in deny.toml. The exit code is not 0 on any violation.

    python3 -m testing.lint.deny
"""

# suite: part=deny

import subprocess
import sys

from testing.lint import tools
from testing.support.paths import REPOSITORY

CARGO_DENY = "0.19.0"
# Advisories are not checked, because a new one would fail a commit that passed before.
ARGUMENTS = ["--locked", "--workspace", "--all-features", "check", "--hide-inclusion-graph", "licenses", "bans"]


def main() -> int:
    """Runs cargo-deny, which compiles nothing."""
    program = tools.find("cargo-deny", CARGO_DENY, "checking licences and bans")
    return subprocess.call([program, *ARGUMENTS], cwd=REPOSITORY) if program else 0


if __name__ == "__main__":
    sys.exit(main())
