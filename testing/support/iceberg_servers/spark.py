"""Runs Spark SQL on Iceberg catalogs, in a child process with its own virtual environment."""

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testing.support import processes
from testing.support.iceberg_servers.install import classpath
from testing.support.iceberg_servers.reference import SHORT_LIVED_JVM
from testing.support.packages import python_with

# Arrow's allocator needs sun.misc.Unsafe, which Netty avoids on Java 25 unless it is allowed.
JVM_OPTIONS = [*SHORT_LIVED_JVM, "-XX:ReservedCodeCacheSize=256m", "--sun-misc-unsafe-memory-access=allow"]


class SparkError(RuntimeError):
    """A statement failed."""


class Spark:
    def __init__(self, folder: Path, catalogs: Mapping[str, Mapping[str, str]]) -> None:
        """`catalogs` has the properties of each catalog, by its name."""
        settings = {
            "spark.master": "local[1]",
            "spark.ui.enabled": "false",
            "spark.local.dir": str(folder),
            "spark.driver.host": "127.0.0.1",
            "spark.driver.extraClassPath": classpath(spark=True),
            "spark.driver.extraJavaOptions": " ".join(JVM_OPTIONS),
            "spark.sql.shuffle.partitions": "1",
            "spark.sql.session.timeZone": "UTC",
            "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        }
        for name, properties in catalogs.items():
            prefix = f"spark.sql.catalog.{name}"
            settings |= {prefix: "org.apache.iceberg.spark.SparkCatalog", f"{prefix}.cache-enabled": "false"}
            settings |= {f"{prefix}.{key}": value for key, value in properties.items()}
        python = python_with(["pyspark==4.1.4"])
        variables = {"SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": python, "AWS_EC2_METADATA_DISABLED": "true"}
        self.log = folder / "spark.log"
        self.child = processes.start(
            [python, Path(__file__).with_name("spark_child.py"), json.dumps(settings)], self.log,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=folder, env=os.environ | variables,
        )  # fmt: skip

    def sql(self, statement: str) -> list[dict[str, Any]]:
        """Returns the statement's rows. Values that JSON lacks are returned as text."""
        print(json.dumps(statement), file=self.child.stdin, flush=True)
        line = self.child.stdout.readline()
        assert line, processes.tail_of(self.log)
        answer = json.loads(line)
        if "error" in answer:
            raise SparkError(answer["error"])
        return list(answer["rows"])

    def stop(self) -> None:
        self.child.communicate()
