"""Redis and the search servers, whose contents a fixture has as an export of their APIs."""

import hashlib
import json
from abc import abstractmethod
from contextlib import ExitStack
from pathlib import Path

from testing.e2e.keyed.meilisearch_store import MeilisearchStore
from testing.e2e.keyed.opensearch_store import EVERYTHING, OpenSearchStore
from testing.e2e.keyed.redis_store import RedisStore
from testing.e2e.keyed.store import Store
from testing.released.harness import Json, read_json, unpack, write_json
from testing.released.pipelines.site import sink_of

EXPORTS = "stores.json"
STATE_INDEX = "highwater-state"


def digest(*parts: str) -> bytes:
    """Returns the hash from which a sink derives the identity of an index or a receiver."""
    return hashlib.sha256(b"".join(len(part.encode()).to_bytes(8) + part.encode() for part in parts)).digest()


def replace_identity(documents: Json, recorded: str, live: str) -> Json:
    """Makes the sinks' states name the live index. Otherwise they would take it for lost, and read its table again."""
    return dict(json.loads(json.dumps(documents).replace(recorded, live)))


class ExportedStore(Store):
    """The store of the destination `name`."""

    name: str

    def __init__(self, cleanup: ExitStack) -> None:
        super().__init__()
        cleanup.callback(self.stop)

    def entry(self) -> Json:
        """Returns the destination in a pipeline file."""
        return self.destination(self.port) | {"audit": False}

    def address(self) -> dict[str, str]:
        """Returns the setting of the sink that differs in each run."""
        return {"store.url": self.entry()["url"]}

    @abstractmethod
    def export(self) -> Json:
        """Returns all contents, including Highwater's state."""

    @abstractmethod
    def load(self, export: Json) -> None:
        """Fills the empty server."""


class Redis(ExportedStore, RedisStore):
    """The export has each key with the command that creates it."""

    name = "redis"

    def export(self) -> Json:
        commands = {"string": ("GET", "SET"), "hash": ("HGETALL", "HSET"), "set": ("SMEMBERS", "SADD")}
        export = {}
        for key in sorted(self.redis.call("KEYS", "*")):
            read, write = commands[self.redis.call("TYPE", key)]
            value = self.redis.call(read, key)
            export[key] = [write, value] if isinstance(value, str) else [write, *value]
        return export

    def load(self, export: Json) -> None:
        for key, (command, *values) in export.items():
            self.redis.call(command, key, *values)


class OpenSearch(ExportedStore, OpenSearchStore):
    """An index's identity is its UUID."""

    name = "opensearch"
    SERVER_SETTINGS = ("creation_date", "provided_name", "uuid", "version")

    def export(self) -> Json:
        indexes = self.server.call("GET", EVERYTHING)
        export = {}
        for name, definition in indexes.items():
            # The server has indexes of its own.
            if name.startswith(("shop_", "highwater-")):
                self.server.call("POST", f"/{name}/_refresh")
                hits = self.server.call("GET", f"/{name}/_search?size=1000")["hits"]["hits"]
                export[name] = {"definition": definition, "documents": {hit["_id"]: hit["_source"] for hit in hits}}
        return export

    def load(self, export: Json) -> None:
        documents = {name: index["documents"] for name, index in export.items()}
        for name, index in export.items():
            recorded = index["definition"]["settings"]["index"]
            settings = {key: value for key, value in recorded.items() if key not in self.SERVER_SETTINGS}
            self.server.call("PUT", f"/{name}", index["definition"] | {"settings": settings})
            live = self.server.call("GET", f"/{name}")[name]["settings"]["index"]
            documents = replace_identity(documents, recorded["uuid"], live["uuid"])

        for name, by_id in documents.items():
            for key, document in by_id.items():
                self.server.call("PUT", f"/{name}/_doc/{key}?refresh=true", document)


class Meilisearch(ExportedStore, MeilisearchStore):
    """An index's identity is a hash of its creation time and its owner."""

    name = "meilisearch"

    def export(self) -> Json:
        return {
            name: {
                "index": self.server.call("GET", f"/indexes/{name}"),
                "settings": self.server.call("GET", f"/indexes/{name}/settings"),
                "documents": self.server.call("GET", f"/indexes/{name}/documents?limit=1000")["results"],
            }
            for name in self.index_names()
        }

    def load(self, export: Json) -> None:
        documents = {name: index["documents"] for name, index in export.items()}
        for name, index in export.items():
            self.server.task("POST", "/indexes", {"uid": name, "primaryKey": index["index"]["primaryKey"]})
            self.server.task("PATCH", f"/indexes/{name}/settings", index["settings"])
            live = self.server.call("GET", f"/indexes/{name}")
            documents = replace_identity(documents, self.identity(index["index"]), self.identity(live))

        for name, listed in documents.items():
            self.server.task("POST", f"/indexes/{name}/documents", listed)

    def identity(self, index: Json) -> str:
        """Returns the identity of an index that no other program has disturbed."""
        return digest(index["createdAt"], sink_of(self.name), "", "")[:16].hex()


def store_urls(*stores: ExportedStore) -> list[str]:
    """Returns the entries of `worker.allowed_urls`."""
    return [store.allowed_url(store.port) for store in stores]


def export_stores(folder: Path, *stores: ExportedStore) -> Json:
    """Writes the file EXPORTS, and returns its content."""
    exports = {store.name: store.export() for store in stores}
    write_json(folder / EXPORTS, exports)
    return exports


def load_stores(fixture: Path, folder: Path, *stores: ExportedStore) -> None:
    """Fills the stores from a fixture."""
    unpack(fixture, folder, EXPORTS)
    for store in stores:
        store.load(read_json(folder / EXPORTS)[store.name])
