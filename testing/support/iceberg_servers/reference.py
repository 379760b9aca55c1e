"""Apache's reference REST catalog, with its tables in a local folder."""

from pathlib import Path

from testing.support import processes
from testing.support.iceberg_servers.install import classpath
from testing.support.rest import RestClient
from testing.support.waiting import wait_until

SHORT_LIVED_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


class ReferenceCatalog(RestClient):
    def __init__(self, warehouse: Path) -> None:
        (port,) = processes.free_ports(1)
        super().__init__(f"127.0.0.1:{port}")
        self.warehouse, self.url = warehouse, f"http://{self.http}"
        warehouse.mkdir(parents=True)
        source, log = Path(__file__).with_name("ReferenceCatalog.java"), warehouse / "catalog.log"
        command = ["java", *SHORT_LIVED_JVM, "-cp", classpath(spark=False), source, warehouse, str(port)]
        self.child = processes.start(command, log)
        wait_until("the catalog answers", lambda: self.child.poll() is not None or self.responds("/v1/config"))
        assert self.child.poll() is None, processes.tail_of(log)

    def stop(self) -> None:
        processes.kill(self.child)
