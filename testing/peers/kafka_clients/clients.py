"""How each client is had, and the command of its program.

`python3 -m testing.peers.kafka_clients.clients NAME PROGRAM ARGUMENTS…`
runs another program of this folder with the packages of a client in Python.
"""

import os
import sys

from testing.support.cargo import built_example
from testing.support.paths import KAFKA_SCRIPT
from testing.support.packages import node_modules, python_with, run

HERE = os.path.dirname(os.path.abspath(__file__))

PYTHON = {
    "confluent-kafka-python": ("confluent_kafka_client.py", ["confluent-kafka==2.16.2"]),
    "kafka-python": ("kafka_python_client.py", ["kafka-python==3.0.13", "lz4", "python-snappy", "zstandard"]),
    "aiokafka": ("aiokafka_client.py", ["aiokafka==0.15.0", "cramjam"]),
}
NODE = {"kafkajs": ("kafkajs_client.js", ["kafkajs@2.2.4", "kafkajs-snappy@1.1.0"])}


def in_python(name, program=None):
    """The command of a client in Python, in a virtual environment of its own."""
    usual, packages = PYTHON[name]
    return [python_with(packages), os.path.join(HERE, program or usual)]


def in_node(name):
    """The command of a client in JavaScript."""
    program, packages = NODE[name]
    return ["env", f"NODE_PATH={node_modules(packages)}", "node", os.path.join(HERE, program)]


def in_java(_name):
    """The command of the Java client, compiled as it is run."""
    jars = run(KAFKA_SCRIPT, "fetch").strip()
    return ["java", "-Xmx256m", "-cp", f"{jars}/*", os.path.join(HERE, "JavaClient.java")]


def in_rust(_name):
    """The command of rdkafka's program, built unless the tests built it."""
    return [built_example("rdkafka_client")]


def plain(name):
    """The command of a client that is installed."""
    return lambda _name: [sys.executable, os.path.join(HERE, name)]


CLIENTS = {
    "kcat": plain("kcat_client.py"),
    "rdkafka": in_rust,
    **{name: in_python for name in PYTHON},
    **{name: in_node for name in NODE},
    "java": in_java,
    "kafka-tools": plain("kafka_tools_client.py"),
}


def main():
    """Becomes the program."""
    command = [*in_python(sys.argv[1], sys.argv[2]), *sys.argv[3:]]
    os.execv(command[0], command)


if __name__ == "__main__":
    main()
