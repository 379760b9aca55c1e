"""Validates events against the published JSON Schema of the format simple."""

import json
import subprocess
from pathlib import Path
from typing import Any

from testing.support.packages import python_with

SCHEMA = Path(__file__).parents[3] / "docs/reference/simple-event.schema.json"
VALIDATOR = """
import json, sys
from jsonschema import Draft202012Validator
schema = json.load(open(sys.argv[1]))
Draft202012Validator.check_schema(schema)
# The schema allows later members, but it must describe all of the present ones.
validator = Draft202012Validator(schema | {"additionalProperties": False})
for event in json.load(sys.stdin):
    for error in validator.iter_errors(event):
        print(error.json_path, error.message)
"""


def schema_errors(events: list[Any]) -> list[str]:
    """Returns one line for each violation."""
    command = [python_with(["jsonschema==4.26.0"]), "-c", VALIDATOR, str(SCHEMA)]
    done = subprocess.run(command, input=json.dumps(events), capture_output=True, text=True, check=True)
    return done.stdout.splitlines()
