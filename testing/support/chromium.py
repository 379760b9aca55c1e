"""Debian's Chromium, and the flags that keep it on the loopback interface."""

import os
import shutil

CHROMIUM = shutil.which("chromium")
# Names that end in .test stand for other sites. No other name resolves.
FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
]  # fmt: skip
