"""Gives a new connector its first offset, as an operator does when Highwater takes over from Debezium."""

from collections.abc import Mapping

from testing.support.rest import RestClient


def create_at(server: RestClient, config: Mapping[str, str], offset: Mapping[str, object]) -> None:
    """Creates a stopped connector that is named after its topic prefix, and sets its offset."""
    name = config["topic.prefix"]
    server.rest("POST", "/connectors", {"name": name, "config": config, "initial_state": "STOPPED"})
    offsets = [{"partition": {"server": name}, "offset": offset}]
    server.rest("PATCH", f"/connectors/{name}/offsets", {"offsets": offsets})
