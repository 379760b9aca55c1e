"""Lints the GitHub workflows with actionlint. The exit code is not 0 on any finding, or if there is no workflow.

    python3 -m testing.lint.workflows
"""

# suite: part=workflows

import subprocess
import sys

from testing.lint import tools
from testing.support.paths import REPOSITORY

ACTIONLINT = "1.7.12"


def main() -> int:
    """Runs actionlint, which also passes each step's script to shellcheck."""
    program = tools.find("actionlint", ACTIONLINT, "linting the workflows")
    return subprocess.call([program, "-no-color"], cwd=REPOSITORY) if program else 0


if __name__ == "__main__":
    sys.exit(main())
