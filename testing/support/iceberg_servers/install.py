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
    """Returns the libraries for Spark, or else the catalog's. The two have classes of the same name."""
    pom = Path(__file__).with_name("pom.xml")

    def make(folder: str) -> None:
        run("mvn", "-B", "-ntp", "-q", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}")

    jars = Path(prepared(f"iceberg-jars-{hashlib.sha256(pom.read_bytes()).hexdigest()[:8]}", make)).glob("*.jar")
    if spark:
        # Spark's own Hadoop does not run on Java 25, and Iceberg has no library for a later Spark.
        wanted = [jar for jar in jars if jar.name.startswith(("iceberg-spark", "hadoop-client"))]
    else:
        wanted = [jar for jar in jars if not jar.name.startswith("iceberg-spark")]
    return ":".join(map(str, sorted(wanted)))
