"""The process of a simulated ServiceNow instance, and the way to steer it."""

import base64
import http.client
import json
import os
import subprocess

from testing.support import processes
from testing.support.cargo import built

USER, PASSWORD = "connect", "open-sesame"
LOGIN = {"Authorization": "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}


def build():
    """The server and the simulator."""
    folder = built("highwater", "servicenow-sim")
    return os.path.join(folder, "highwater"), os.path.join(folder, "servicenow-sim")


class Instance:
    """It runs from when it is made."""

    def __init__(self, binary, log, seed=1):
        self.child = processes.start([binary, "0", str(seed)], log, stdout=subprocess.PIPE)
        with self.child.stdout as out:
            self.url = out.readline().decode().strip()
        self.address = self.url.removeprefix("http://")

    def ask(self, method, path, body=None):
        """(status, headers, bytes) of one request of the user."""
        headers = LOGIN | {"Content-Type": "application/json"}
        connection = http.client.HTTPConnection(self.address, timeout=300)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()
        finally:
            connection.close()

    def steer(self, path, body=None):
        """A request below /sim/; the answer's JSON."""
        status, _, content = self.ask("POST", f"/sim/{path}", body)
        if status != 200:
            raise RuntimeError(f"/sim/{path}: {content}")
        return json.loads(content)

    def connector(self, kind):
        """What the configuration of a source or sink begins with: keys are texts, and values plain JSON."""
        return {
            "connector.class": f"servicenow-{kind}",
            "snow.url": self.url,
            "snow.auth.username": USER,
            "snow.auth.password": PASSWORD,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter.schemas.enable": "false",
        }

    def source(self, tables):
        """A source of these tables, each into a topic of its name."""
        own = {f"snow.table.{table}.{key}": table for table in tables for key in ("name", "topic")}
        return self.connector("source") | {"snow.tables": ",".join(tables)} | own

    def stop(self):
        """Ends it."""
        processes.kill(self.child)


def last_rows(history, table):
    """What a table holds after these commits, by id."""
    rows = {version["id"]: version["row"] for version in history if version["table"] == table}
    return {key: row for key, row in rows.items() if row}
