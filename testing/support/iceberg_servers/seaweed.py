"""SeaweedFS, an S3 server with one bucket, and a REST catalog for table buckets."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

from testing.support import processes
from testing.support.iceberg_servers.install import weed
from testing.support.waiting import wait_until

KEY_ID, SECRET_KEY, REGION = "test-key-id", "test-secret-key", "us-east-1"
BUCKET = "lake"


class Seaweed:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        keys = {"accessKey": KEY_ID, "secretKey": SECRET_KEY}
        identity = {"name": "admin", "credentials": [keys], "actions": ["Admin", "Read", "Write", "List"]}
        (folder / "identities.json").write_text(json.dumps({"identities": [identity]}), encoding="utf-8")
        flags = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
        flags.append("s3.port.iceberg")
        ports = dict(zip(flags, processes.free_ports(len(flags)), strict=True))
        self.url = f"http://127.0.0.1:{ports['s3.port']}"
        self.catalog_url = f"http://127.0.0.1:{ports['s3.port.iceberg']}"
        command = [
            weed(), "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
            "-filer", "-s3", "-s3.config=identities.json", "-master.volumeSizeLimitMB=64", "-volume.max=40",
            *(f"-{flag}={port}" for flag, port in ports.items()),
        ]  # fmt: skip
        log = folder / "weed.log"
        environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        self.child = processes.start(command, log, cwd=folder, env=environment)
        wait_until("S3 creates a bucket", self.create_bucket, every=0.5, details=lambda: processes.tail_of(log))

    def create_bucket(self) -> bool:
        """Returns false while the server is starting."""
        return self.send("PUT", f"{self.url}/{BUCKET}").returncode == 0

    def create_table_bucket(self, name: str) -> None:
        self.send("POST", f"{self.url}/", json.dumps({"name": name}), "S3Tables.CreateTableBucket").check_returncode()

    def metadata_location(self, bucket: str, namespace: str, table: str) -> str:
        done = self.send("GET", f"{self.catalog_url}/v1/{bucket}/namespaces/{namespace}/tables/{table}")
        done.check_returncode()
        return str(json.loads(done.stdout)["metadata-location"])

    def send(self, method: str, url: str, body: str = "", action: str = "") -> subprocess.CompletedProcess[bytes]:
        """Sends a signed request. `action` names an operation of the S3 Tables API."""
        command = [
            "curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "60", "--request", method,
            "--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{KEY_ID}:{SECRET_KEY}",
            "--header", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}", url,
        ]  # fmt: skip
        if action:
            command += ["--header", f"x-amz-target: {action}", "--header", "content-type: application/x-amz-json-1.1"]
            command += ["--data", body]
        return subprocess.run(command, capture_output=True, check=False)

    def reader_properties(self) -> dict[str, str]:
        """Returns the settings with which PyIceberg reads from this server."""
        keys = {"s3.access-key-id": KEY_ID, "s3.secret-access-key": SECRET_KEY}
        return keys | {"s3.endpoint": self.url, "s3.region": REGION, "s3.resolve-region": "false"}

    def stop(self) -> None:
        processes.kill(self.child)
