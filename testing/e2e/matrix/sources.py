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
    title: str
    start: Callable[[ExitStack, Path], databases.Database]
    # The events that cannot be staged, each with the reason. They have no cells.
    lacks: Mapping[str, str] = field(default_factory=dict)
    # The code of the warning that names the cascades that the source does not log.
    cascade_limit: str = ""
    # Words of the concerns that the source justifies in every event.
    causes: tuple[str, ...] = ()
    # The events whose DDL can make earlier changes undecodable. The source then reports a gap.
    loses_changes_in: tuple[str, ...] = ()
    # Words of further concerns that those events justify.
    causes_after_ddl: tuple[str, ...] = ()
    # Whether the source's clock is far behind the real one, so that any lag that the pipeline reports is meaningless.
    has_own_clock: bool = False
    # The destinations that cannot work, each with words of the plan's refusal. Any other refusal is a failure.
    refusals: Mapping[str, str] = field(default_factory=dict)


UNLOGGED_CASCADES = "MYSQL_CASCADE_NOT_LOGGED"
ONLY_TWO_DIALECTS = "the test declares these types only for PostgreSQL and MySQL"

SOURCES = (
    Source(
        "postgres",
        "PostgreSQL",
        databases.Postgres,
        {"add-generated-column": "only release 18 publishes such a column"},
    ),
    Source("mariadb", "MariaDB", databases.MySql, cascade_limit=UNLOGGED_CASCADES),
    Source("mysql", "MySQL", partial(databases.MySql, release="8.4"), cascade_limit=UNLOGGED_CASCADES),
    Source(
        "sqlserver",
        "SQL Server",
        simulators.SqlServer,
        {
            "add-generated-column": "change tables have no values of a computed column",
            "rename-column": "SQL Server does not rename a captured column",
            "rename-hidden-column": "SQL Server does not rename a captured column",
            "reused-column-name": "SQL Server does not rename a captured column",
            "typed-columns": ONLY_TWO_DIALECTS,
            "truncate": "SQL Server does not truncate a captured table",
            "cancelled-snapshot": "the source has no setting for the size of a chunk",
            "cascade": "the simulator does not enforce foreign keys",
        },
    ),
    Source(
        "oracle",
        "Oracle",
        simulators.Oracle,
        {
            "add-generated-column": "redo has no values of a virtual column",
            "retype-column": "Oracle changes the type of an empty column only",
            "retype-partitioning-column": "Oracle changes the type of an empty column only",
            "typed-columns": ONLY_TWO_DIALECTS,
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
            "reused-column-name",
        ),
        # A change that is mined after later DDL lacks a default that only the dictionary has. A filter cannot
        # insert such a row.
        causes_after_ddl=("without its unchanged values", "a row that may have started to match"),
        has_own_clock=True,
        refusals={"kafka": "debezium", "kafka-events": "debezium"},
    ),
    Source(
        "servicenow",
        "ServiceNow",
        simulators.ServiceNow,
        {
            "add-generated-column": "the simulator has no calculated fields",
            "widen-column": "a text field is copied without its length",
            "rejected-schema-change": "a text field is copied without its length",
            "retype-column": "the column of a text field never changes its type",
            "retype-partitioning-column": "the column of a text field never changes its type",
            "rename-column": "a field cannot be renamed",
            "rename-hidden-column": "a field cannot be renamed",
            "reused-column-name": "a field cannot be renamed",
            "typed-columns": ONLY_TWO_DIALECTS,
            "truncate": "the API only deletes single records",
            "rebuild-table": "a table cannot be renamed",
            "rename-table": "a table cannot be renamed",
            "cancelled-snapshot": "the test cannot hold a compressed response at a row",
            "gap": "there is no log to lose",
            "cascade": "the simulator does not cascade deletes",
        },
        # `sys_id` is text, so a cache's key such as `items:7:lock` could be a row's.
        causes=("more colons than the template",),
        refusals={"kafka": "debezium", "kafka-events": "debezium"},
    ),
)
