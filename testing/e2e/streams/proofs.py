"""The proofs of data streams against the real server: see README.md.

Without arguments all run, side by side. With some, they are those of unittest, such as `-v conformance -k utf8`.
The argument `generated` is `make compat-streams`.
"""

# suite: part=streams full alone

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from testing.support import packages

# The last websockets that takes the arguments of generated clients.
PACKAGES = ["websockets==13.1", "confluent-kafka==2.16.2", "requests==2.34.2", "PyYAML==6.0.5"]
# Those that look at the clock do not run beside those that take the whole machine.
ROUNDS = [["slow_reader", "large", "cluster", "resuming"], ["idle", "conformance", "access", "plain_clients", "handshake"]]
AT_ONCE = 3
PATIENCE = 480


def python(*arguments, **options):
    """Runs the interpreter that has the packages."""
    environment = os.environ | {"no_proxy": "*"}
    return subprocess.run([packages.python_with(PACKAGES), "-B", *arguments], env=environment, check=False, **options)


def prove(name):
    """Runs one file and prints what it said in one piece; whether it passed."""
    try:
        done = python("-m", "unittest", f"testing.e2e.streams.{name}", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE)
    except subprocess.TimeoutExpired as late:
        print(f"-- {late}\n{late.stdout}", flush=True)
        return False
    print(f"-- {name}\n{done.stdout}", flush=True)
    return done.returncode == 0


def main():
    """Runs the proofs, all of them even when one fails."""
    if sys.argv[1:] == ["generated"]:
        sys.exit(python("-m", "testing.e2e.streams.generated").returncode)
    if sys.argv[1:]:
        files = {name for names in ROUNDS for name in names}
        arguments = [f"testing.e2e.streams.{word}" if word.partition(".")[0] in files else word for word in sys.argv[1:]]
        sys.exit(python("-m", "unittest", *arguments).returncode)
    packages.python_with(PACKAGES)
    with ThreadPoolExecutor(AT_ONCE) as pool:
        failed = [name for names in ROUNDS for name, passed in zip(names, pool.map(prove, names)) if not passed]
    sys.exit(f"FAILED: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
