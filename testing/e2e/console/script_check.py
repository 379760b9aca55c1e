"""Lints and type-checks the console's scripts with the tools and settings of the TypeScript client."""

# suite: part=console-script static needs= packages= lint

import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from testing.support.npm_package import SOURCE, tools
from testing.support.paths import REPOSITORY

ASSETS = REPOSITORY / "crates/control/console" / "assets"
TSCONFIG = {
    "extends": str(SOURCE / "tsconfig.json"),
    "compilerOptions": {"checkJs": True, "noEmit": True, "types": [], "rootDir": "src"},
    "include": ["src"],
}


def main() -> int:
    """Runs both tools on a copy, because Biome reads only files below its configuration."""
    with tempfile.TemporaryDirectory(prefix="hw-console-script.") as folder:
        Path(folder, "src").mkdir()
        for script in ASSETS.glob("*.js"):
            shutil.copy(script, Path(folder, "src"))
        shutil.copy(SOURCE / "biome.json", folder)
        Path(folder, "tsconfig.json").write_text(json.dumps(TSCONFIG))
        commands = [["biome", "ci", "--error-on-warnings", "--colors=off", "."], ["tsc"]]
        return int(any([subprocess.call([tools() / ".bin" / name, *rest], cwd=folder) for name, *rest in commands]))


if __name__ == "__main__":
    sys.exit(main())
