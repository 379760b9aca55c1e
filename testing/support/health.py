"""Asserts that every view on every server shows a pipeline's one condition (rule U12)."""

import re
from collections.abc import Iterable
from typing import Any

from testing.support.server import Server
from testing.support.waiting import TIMEOUT, wait_until


def _found(pattern: str, text: str, default: str = "absent") -> str:
    """Returns every match, so that a view with two conditions equals no expected one."""
    return " and ".join(sorted(set(re.findall(pattern, text, re.MULTILINE)))) or default


def _views(server: Server, name: str) -> tuple[dict[str, str], dict[str, bool]]:
    """Returns the condition in each view, and whether each says that a person is needed."""
    word = re.escape(name)
    status = server.rest("GET", f"/highwater/v1/pipelines/{name}/status")
    pipelines = server.rest("GET", "/highwater/v1/overview")["pipelines"]
    check = server.run(["status", "--check"])
    doctor = server.run(["doctor"]).stdout
    series = _found(rf'^highwater_pipeline_condition{{.*pipeline="{word}".* 1$', server.text("/metrics"))
    finding = rf"PIPELINE_CONDITION: pipeline {word}\n"

    conditions = {
        "route": status["condition"],
        "overview": next((it["condition"] for it in pipelines if it.get("name") == name), "absent"),
        "status": _found(rf"^pipeline {word}\n +state +(\w+)", check.stdout, "running"),
        "show": _found(r"^state +(\w+)", server.run(["pipeline", "show", name]).stdout),
        "list": _found(rf"^{word} +(\w+)", server.run(["pipeline", "list"]).stdout),
        "doctor": _found(finding + r" +what +the pipeline is (\w+)", doctor, "running"),
        "console": _found(r'data-condition="(\w+)"', server.text(f"/console/pipelines/{name}")),
        "metric": _found(r'condition="(\w+)"', series),
    }
    attention = {
        "route": bool(status.get("needs_attention")),
        "doctor": bool(re.search(f"warning {finding}", doctor)),
        "metric": 'needs_attention="true"' in series,
    }
    if not any(it.get("needs_attention") for it in pipelines if it.get("name") != name):
        attention["status --check"] = check.returncode != 0
    return conditions, attention


def assert_views_agree(servers: Iterable[Server], name: str, condition: str, seconds: float = TIMEOUT) -> Any:
    """Waits until all views show `condition` and agree on whether it needs a person. Returns the pipeline's status."""
    asked = list(servers)
    seen: list[object] = []

    def agreed() -> Any:
        status = asked[0].rest("GET", f"/highwater/v1/pipelines/{name}/status")
        seen[:] = [status]
        # The doctor logs in to the source, so the other views wait for the cheapest one.
        if status["condition"] != condition:
            return None

        views = [_views(server, name) for server in asked]
        seen.extend(views)
        conditions = {it for shown, _ in views for it in shown.values()}
        attention = {it for _, shown in views for it in shown.values()}
        return status if conditions == {condition} and len(attention) == 1 else None

    return wait_until(f"every view shows {name} as {condition}", agreed, seconds, 0.2, lambda: seen)
