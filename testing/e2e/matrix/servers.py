"""The servers beside the pipeline. Each starts at its first use, and is reached through a gate."""

import itertools
import os
from abc import ABC, abstractmethod
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any
from unittest import mock

from testing.support import first_user, mysql, redis, search
from testing.support.gate import Gate
from testing.support.http_sink import Receiver
from testing.support.postgres_source import Cluster
from testing.support.server import Server, build

USER, PASSWORD = "admin", "matrix-password"
# The PostgreSQL role that owns the source's tables.
OWNER = "application"
MAX_RESULTS = 10_000


class Postgres:
    def __init__(self, stack: ExitStack) -> None:
        self.cluster = Cluster()
        stack.callback(self.cluster.stop)
        self.cluster.run(f"CREATE ROLE {OWNER}")
        first_user.in_postgres(self.cluster, USER, PASSWORD, OWNER)
        self.gate = Gate(int(self.cluster.port))
        stack.callback(self.gate.close)

    def create_database(self, name: str) -> None:
        self.run(f"CREATE DATABASE {name} OWNER {USER}")

    def run(self, sql: str, database: str = "postgres") -> str:
        return self.cluster.run(sql, database)

    def url(self, database: str) -> str:
        return f"postgres://{USER}:{PASSWORD}@127.0.0.1:{self.gate.port}/{database}?sslmode=disable"


class MySql:
    """MariaDB, or a release of MySQL."""

    def __init__(self, stack: ExitStack, release: str = "") -> None:
        self.server = mysql.Database()
        with mock.patch.dict(os.environ, MYSQL_RELEASE=release):
            self.server.start()
        stack.callback(self.server.stop)
        first_user.in_mysql(self.server, USER, PASSWORD)
        self.gate = Gate(self.server.port)
        stack.callback(self.gate.close)

    def create_database(self, name: str) -> None:
        self.run(f"CREATE DATABASE {name}")

    def run(self, sql: str, database: str = "") -> str:
        return self.server.run(f"SET NAMES utf8mb4, time_zone = '+00:00'; {sql}", database)

    def url(self, database: str) -> str:
        return f"mysql://{USER}:{PASSWORD}@127.0.0.1:{self.gate.port}/{database}?ssl-mode=disabled"


class Redis:
    def __init__(self, stack: ExitStack) -> None:
        self.server = redis.Redis("--databases", 1000)
        stack.callback(self.server.stop)
        self.gate = Gate(self.server.port)
        stack.callback(self.gate.close)
        self.url = f"redis://127.0.0.1:{self.gate.port}"
        # The numbers of the unused databases.
        self.numbers = itertools.count(1)


class Search(ABC):
    def __init__(self, stack: ExitStack, server: search.SearchServer) -> None:
        self.server = server
        server.start()
        stack.callback(server.stop)
        self.gate = Gate(server.port)
        stack.callback(self.gate.close)
        self.url = f"http://127.0.0.1:{self.gate.port}"

    @abstractmethod
    def index_names(self, prefix: str) -> list[str]:
        """Returns the names with this prefix that an application can search."""

    @abstractmethod
    def documents(self, index: str) -> list[dict[str, Any]]: ...


class Meilisearch(Search):
    def index_names(self, prefix: str) -> list[str]:
        indexes = self.server.call("GET", f"/indexes?limit={MAX_RESULTS}")["results"]
        return [it["uid"] for it in indexes if it["uid"].startswith(prefix)]

    def documents(self, index: str) -> list[dict[str, Any]]:
        return list(self.server.call("GET", f"/indexes/{index}/documents?limit={MAX_RESULTS}")["results"])


class OpenSearch(Search):
    def index_names(self, prefix: str) -> list[str]:
        found = self.server.call("GET", f"/_resolve/index/{prefix}*")
        return [it["name"] for it in found["aliases"] + found["indices"] if not it.get("aliases")]

    def documents(self, index: str) -> list[dict[str, Any]]:
        self.server.call("POST", f"/{index}/_refresh")
        found = self.server.call("GET", f"/{index}/_search?size={MAX_RESULTS}")
        return [hit["_source"] for hit in found["hits"]["hits"]]


class Servers:
    """The servers of one pipeline's destinations."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.stack = stack
        self.lakes = folder / "lakes"
        self.lakes.mkdir()
        self.receiver = stack.enter_context(Receiver())
        (folder / "bus").mkdir()
        self._bus = Server(build(), folder / "bus")
        stack.callback(self._bus.kill)
        self._store_urls: list[str] = []

    @cached_property
    def postgres(self) -> Postgres:
        return Postgres(self.stack)

    @cached_property
    def mariadb(self) -> MySql:
        return MySql(self.stack)

    @cached_property
    def redis(self) -> Redis:
        return self._allow(Redis(self.stack))

    @cached_property
    def meilisearch(self) -> Search:
        return self._allow(Meilisearch(self.stack, search.Meilisearch()))

    @cached_property
    def opensearch(self) -> Search:
        return self._allow(OpenSearch(self.stack, search.OpenSearch()))

    def _allow[Store: (Redis, Search)](self, store: Store) -> Store:
        self._store_urls.append(store.url)
        return store

    @cached_property
    def bus(self) -> Server:
        """A second Highwater, as the Kafka cluster."""
        self._bus.start()
        return self._bus

    def allowed_urls(self) -> list[str]:
        """Returns the server's allow-list. It has only the stores that have started."""
        return [self.receiver.origin, f"kafka://{self._bus.kafka}", *self._store_urls]
