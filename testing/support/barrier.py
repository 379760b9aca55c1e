"""Waits until a source connector has written everything that its database has committed."""

from typing import Any

from testing.support.rest import RestClient
from testing.support.waiting import wait_until


def await_barrier(server: RestClient, connector: str) -> None:
    """Requests a barrier and waits for it. Errors are retried, because the task may still be starting."""
    answer: dict[str, Any] = {}

    def is_reached() -> bool:
        body = {"barrier": answer["barrier"]} if "barrier" in answer else {}
        answer.update(server.request("POST", f"/highwater/v1/connectors/{connector}/barrier", body).json())
        return answer.get("state") == "reached"

    wait_until(f"{connector} reaches a barrier", is_reached, every=0.2, details=lambda: answer)
