"""The destinations that keep each row under its key: a cache, its invalidation, and search indexes."""

import json
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from testing.e2e.matrix import compare, records
from testing.e2e.matrix.compare import Check, Fault
from testing.e2e.matrix.model import Row
from testing.e2e.matrix.target import QUICK_RETRIES, Allowance, Site, Target
from testing.support.gate import Gate
from testing.support.search import Meilisearch


class KeyedTarget(Target):
    """A destination that Highwater reaches through a gate."""

    gate: Gate

    def leaks(self) -> list[Fault]:
        # The gate also sees a value that the store has only for a moment.
        if self.gate.seen.pop(self.rule.marker, 0):
            self.received.append(self.rule.marker)
        return super().leaks()

    def set_available(self, is_available: bool) -> None:
        if is_available:
            self.gate.release()
        else:
            self.gate.go_down()


class RedisTarget(KeyedTarget):
    """Each has one of the server's numbered databases."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.redis = site.servers.redis
        self.gate = self.redis.gate
        self.number = next(self.redis.numbers)

    def keys(self) -> dict[str, Any]:
        return {"url": f"{self.redis.url}/{self.number}", "settings": QUICK_RETRIES}

    def strings(self) -> dict[str, str]:
        strings = self.redis.server.strings("*", self.number)
        self.received.append(str(strings))
        return strings


class RedisCopy(RedisTarget):
    """It has the default template, so that a later table needs no entry."""

    def keys(self) -> dict[str, Any]:
        return super().keys() | {"audit": False}

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        return self.faults_of(self.strings(), tables)

    def row(self, value: str) -> Row:
        return records.as_text(json.loads(value))

    def faults_of(self, strings: dict[str, str], tables: Sequence[str]) -> list[Fault]:
        found = defaultdict(list)
        misplaced = []
        for key, value in strings.items():
            table, _, row_id = key.partition(":")
            row = self.row(value)
            found[table.lower()].append(row)
            if row.get("id") != row_id:
                misplaced.append(key)

        faults = self.table_faults(tables, found)
        if misplaced:
            faults.append(Fault(Check.DATA, f"{len(misplaced)} keys have another row, such as {min(misplaced)}"))
        return faults


class RedisInvalidation(RedisTarget):
    """The test is the application. While the writes pause, it caches each row that is missing."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        # The tables that have a template in the file that was applied last.
        self.cached_tables: list[str] = []
        # Keys that begin like a row's, but do not match the whole template.
        self.neighbours = {f"{self.rule.items}:{key}:lock": "taken" for key in (1, 7)}
        self.store(self.neighbours)

    def keys(self) -> dict[str, Any]:
        tables = self.rule.existing_tables(self.model)
        templates = {self.rule.target_name(self.model, table): f"{table}:{{key}}" for table in tables}
        return super().keys() | {"mode": "invalidate", "keys": templates}

    def note_start(self) -> None:
        self.cached_tables = self.rule.existing_tables(self.model)

    def store(self, strings: dict[str, str]) -> None:
        words = [word for pair in strings.items() for word in pair]
        self.redis.server.call("MSET", *words, database=self.number)

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        strings = self.strings()
        if not self.neighbours.items() <= strings.items():
            return [Fault(Check.DATA, "a key that matches no template was deleted")]

        cached = {key: value for key, value in strings.items() if key not in self.neighbours}
        faults = []
        for table in sorted(set(tables) & set(self.cached_tables)):
            current = compare.cache_entries(self.model, self.rule, table)
            faults += compare.stale_entries(table, cached, current)
            if missing := {key: value for key, value in current.items() if key not in cached}:
                self.store(missing)
        return faults


class SearchCopy(KeyedTarget):
    """Its indexes start with its name."""

    def __init__(self, site: Site, engine: str) -> None:
        super().__init__(site)
        self.engine = engine
        self.search = site.servers.meilisearch if engine == "meilisearch" else site.servers.opensearch
        self.gate = self.search.gate
        self.prefix = f"{self.name}_"

    def keys(self) -> dict[str, Any]:
        url = f"{self.engine}:{self.search.url}"
        return {"url": url, "indexes": f"{self.prefix}{{table}}", "audit": False, "settings": QUICK_RETRIES}

    def differences(self, tables: Sequence[str], allowance: Allowance) -> list[Fault]:
        found: dict[str, list[Row]] = {}
        for index in self.search.index_names(self.prefix):
            documents = self.search.documents(index)
            self.received.append(str(documents))
            found[index.removeprefix(self.prefix).lower()] = list(map(without_bookkeeping, documents))
        return self.table_faults(tables, found)


class MeilisearchCopy(SearchCopy):
    def __init__(self, site: Site) -> None:
        super().__init__(site, "meilisearch")

    def keys(self) -> dict[str, Any]:
        return super().keys() | {"password": Meilisearch.KEY}


def without_bookkeeping(document: dict[str, Any]) -> Row:
    exact = {name: json.loads(text, parse_float=str) for name, text in document.get("_highwater_exact", {}).items()}
    return records.as_text(
        {name: value for name, value in (document | exact).items() if not name.startswith("_highwater_")}
    )
