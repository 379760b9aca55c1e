"""The sources, and the events that each cannot have here."""

from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from testing.e2e.matrix import databases, simulators


@dataclass(frozen=True)
class Source:
    name: str
    start: Callable[[ExitStack, Path], databases.Database]
    # The events that cannot be staged, each with the reason. They have no cells.
    lacks: Mapping[str, str] = field(default_factory=dict)
    # The code of the warning that names the cascades that the source does not log.
    cascade_limit: str = ""
    # The events whose DDL can make earlier changes undecodable. The source then reports a gap.
    loses_changes_in: tuple[str, ...] = ()
    # Whether the source's clock is far behind the real one, so that any lag that the pipeline reports is meaningless.
    has_own_clock: bool = False
    # The destinations that cannot work, each with words of the plan's refusal. Any other refusal is a failure.
    refusals: Mapping[str, str] = field(default_factory=dict)


UNLOGGED_CASCADES = "MYSQL_CASCADE_NOT_LOGGED"

SOURCES = (
    Source("postgres", databases.Postgres, {"add-generated-column": "only release 18 publishes such a column"}),
    Source("mariadb", databases.MySql, cascade_limit=UNLOGGED_CASCADES),
    Source("mysql", partial(databases.MySql, release="8.4"), cascade_limit=UNLOGGED_CASCADES),
    Source(
        "sqlserver",
        simulators.SqlServer,
        {
            "add-generated-column": "change tables have no values of a computed column",
            "rename-column": "SQL Server does not rename a captured column",
            "rename-hidden-column": "SQL Server does not rename a captured column",
            "cancelled-snapshot": "the source has no setting for the size of a chunk",
            "cascade": "the simulator does not enforce foreign keys",
        },
    ),
    Source(
        "oracle",
        simulators.Oracle,
        {
            "add-generated-column": "redo has no values of a virtual column",
            "retype-column": "Oracle changes the type of an empty column only",
            "retype-partitioning-column": "Oracle changes the type of an empty column only",
            "unchanged-long-value": "the simulator cannot add a large object to a table",
            "cancelled-snapshot": "the simulator has no gate",
            "cascade": "the simulator does not cascade deletes",
        },
        loses_changes_in=(
            "add-column",
            "widen-column",
            "rejected-schema-change",
            "rename-column",
            "rename-hidden-column",
            "drop-column",
            "drop-hidden-column",
        ),
        has_own_clock=True,
        refusals={"kafka": "debezium"},
    ),
)
