"""Installs the servers below the target folder, once."""

import hashlib
import shutil
import unittest
from pathlib import Path

from testing.support.packages import prepared, run

SEAWEEDFS = "4.18"


def weed() -> str:
    """Returns the SeaweedFS program. Skips the calling test if it cannot be installed."""

    def make(folder: str) -> None:
        if not shutil.which("micromamba"):
            raise unittest.SkipTest("SeaweedFS is not installed; it needs micromamba")
        channel = ["--override-channels", "-c", "conda-forge"]
        run("micromamba", "create", "-y", "-q", "-p", f"{folder}/env", *channel, f"seaweedfs={SEAWEEDFS}")

    return prepared(f"seaweedfs-{SEAWEEDFS}", make) + "/env/bin/weed"


def classpath(*, spark: bool) -> str:
    """Returns Spark's Iceberg library, or else the catalog's libraries. The two have classes of the same name."""
    pom = Path(__file__).with_name("pom.xml")

    def make(folder: str) -> None:
        run("mvn", "-B", "-ntp", "-q", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}")

    jars = Path(prepared(f"iceberg-jars-{hashlib.sha256(pom.read_bytes()).hexdigest()[:8]}", make)).glob("*.jar")
    return ":".join(str(jar) for jar in sorted(jars) if jar.name.startswith("iceberg-spark") == spark)
