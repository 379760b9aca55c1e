"""Clients of our own that do as little as generated ones, with their libraries, through the same cells."""

import pathlib
import sys
import unittest

from testing.support import packages
import yaml
from testing.e2e.streams.printing import outcomes

HERE = pathlib.Path(__file__).resolve().parent
WS = ["ws@8.23.4"]


def node(program):
    """The command of a program that uses `ws`."""
    return ["env", f"NODE_PATH={packages.node_modules(WS)}", "node", program]


def commands(stage):
    """Each client is given what a generator takes from the document, which has one of each."""
    document = yaml.safe_load(stage.document.read_text(encoding="utf-8"))
    (server,), (channel,), (operation,) = (document[part].values() for part in ("servers", "channels", "operations"))
    ((parameter, schema),) = channel["bindings"]["ws"]["query"]["properties"].items()
    assert operation["action"] == "receive"
    told = [f"{server['protocol']}://{server['host']}{channel['address']}", parameter, schema["default"], stage.login]
    return {
        "Python": [sys.executable, "-u", HERE / "plain_client.py", *told],
        "JavaScript": [*node(HERE / "plain_client.js"), *told],
    }


class PlainClients(unittest.TestCase):
    """No cell is unsupported."""

    def test_every_cell(self):
        for client, cell, error in outcomes(commands):
            with self.subTest(client=client, cell=cell):
                self.assertIsNone(error)
