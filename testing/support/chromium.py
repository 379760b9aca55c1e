"""Debian's Chromium, and the flags that keep it on the loopback interface."""

import os
import shutil

CHROMIUM = shutil.which("chromium")
# The full browser starts processes for its own interface with each window, also when it is headless.
HEADLESS_SHELL = shutil.which("chromium-headless-shell")
# Names that end in .test stand for other sites. No other name resolves.
FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
]  # fmt: skip
