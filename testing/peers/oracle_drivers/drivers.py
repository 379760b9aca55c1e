"""Oracle's thin drivers for Python and Node against the double, in both of its profiles.

They keep it from merely mirroring the driver in Rust. What the statements mean is in
`testing/simulators/oracle-double/examples/scripted_oracle/script.rs`.
"""

# suite: part=oracle-drivers full

import os
import subprocess
import sys
import tempfile

from testing.support.cargo import built_example
from testing.support.packages import node_modules, python_with

HERE = os.path.dirname(os.path.abspath(__file__))

PROFILES = 2
# Only a driver that hangs takes so long.
PATIENCE = 300


def build():
    """The scripted server, built unless the tests built it."""
    return built_example("scripted_oracle")


def commands():
    """The tests of each driver, which is fetched the first time."""
    yield [python_with(["oracledb==26.2.0"]), os.path.join(HERE, "python_driver.py")]
    modules = node_modules(["oracledb@26.2.0"])
    yield ["env", f"NODE_PATH={modules}", "node", "--test-reporter=spec", os.path.join(HERE, "node_driver.js")]


def passes(command, line, wallet):
    """Runs a driver's tests against the doubles that a line of the server names."""
    told = dict(zip(["RELEASE", "PORT", "TLS_PORT", "REDIRECT_PORT"], line.split(), strict=True))
    print(f"{os.path.basename(command[-1])}, release {told['RELEASE']}", flush=True)
    environment = os.environ | told | {"CERTIFICATE": wallet, "NODE_EXTRA_CA_CERTS": wallet, "TZ": "UTC"}
    return subprocess.call(command, env=environment, timeout=PATIENCE) == 0


def main():
    """Runs all, even when one fails; the server ends with its input."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    with tempfile.TemporaryDirectory() as folder, subprocess.Popen([build(), folder], **pipes) as server:
        lines = [server.stdout.readline() for _ in range(PROFILES)]
        wallet = os.path.join(folder, "ewallet.pem")
        passed = [passes(command, line, wallet) for command in commands() for line in lines]
    sys.exit(0 if all(passed) else 1)


if __name__ == "__main__":
    main()
