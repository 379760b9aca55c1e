"""Everything that tests Highwater from outside its crates. Run a script as `python3 -m testing.FOLDER.NAME`."""

import os
from pathlib import Path

# Scripts start other scripts, also in other folders and virtual environments, and those import this package too.
_root = str(Path(__file__).resolve().parents[1])
_inherited = [folder for folder in os.environ.get("PYTHONPATH", "").split(os.pathsep) if folder not in ("", _root)]
os.environ["PYTHONPATH"] = os.pathsep.join([*_inherited, _root])
