"""The events. Each works on a new pipeline, and after any of those that are listed before it."""

import hashlib
import itertools
import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from testing.e2e.matrix import model
from testing.e2e.matrix.clock import wait_until
from testing.e2e.matrix.compare import Check, Fault
from testing.e2e.matrix.destinations import SqlCopy
from testing.e2e.matrix.judge import MISSED_CHANGES, Judge
from testing.e2e.matrix.model import Type, Write, column
from testing.e2e.matrix.pipeline import PREREQUISITE, CommandFailed, Pipeline
from testing.e2e.matrix.rules import Rule
from testing.e2e.matrix.sources import UNLOGGED_CASCADES
from testing.e2e.matrix.target import PIPELINE, STOPPED
from testing.e2e.matrix.workload import ITEMS, PARTS, KeyChanges

# Too long and too random for PostgreSQL to keep it in the row.
LONG_VALUE = "".join(hashlib.sha256(bytes([number])).hexdigest() for number in range(100))
# More than the 100 rows that a copy removes by itself after a gap, also under a filter.
DELETED_IN_GAP = range(100, 230)
# In seconds. The time that a source gets to notice a cancellation, in each attempt.
CANCEL_PAUSES = (0.3, 1, 3, 10, 30, 90)
WAITS = "for a review"


def first_copy(pipeline: Pipeline, _: Judge) -> None:
    pipeline.apply()


def add_destinations(pipeline: Pipeline, _: Judge) -> None:
    pipeline.replace(pipeline.targets)
    pipeline.apply()


def alter(step: Callable[[str], model.Definition], pipeline: Pipeline, _: Judge) -> None:
    for rule in pipeline.rules:
        pipeline.define(step(rule.items))


def alter_named_column(step: Callable[[str], model.Definition], pipeline: Pipeline, judge: Judge) -> None:
    """Changes a column that concerns the rules. The rules must hold before the file is brought up to date."""
    alter(step, pipeline, judge)
    pipeline.write_all_tables()
    judge.await_data()
    pipeline.apply()


def add_columns(added: Sequence[model.Column], pipeline: Pipeline, judge: Judge) -> None:
    with pipeline.lock:
        for rule, each in itertools.product(pipeline.rules, added):
            pipeline.define(model.AddColumn(rule.items, replace(each, is_held=rule.holds_columns)))
    if any(rule.holds_columns for rule in pipeline.rules):
        release(pipeline, judge)


def add_typed_columns(pipeline: Pipeline, judge: Judge) -> None:
    """Gives some rows every sample. Later events thus have the types in snapshots, too."""
    add_columns([column(name, Type.OTHER) for name in pipeline.database.other_types], pipeline, judge)
    for rule in pipeline.rules:
        pipeline.write(
            [Write(rule.items, key, pipeline.workload.values(rule, rule.items, True)) for key in PARTS[10:14]]
        )


def release(pipeline: Pipeline, judge: Judge) -> None:
    """Checks that the new tables and columns wait, and applies a file that lists them."""
    pipeline.write_all_tables()
    await_concern(judge, WAITS)
    pipeline.write_all_tables()
    # A change during the release may arrive with or without the column, so the writes pause.
    with pipeline.lock:
        judge.await_data()
        pipeline.apply()
        judge.await_data()


def await_concern(judge: Judge, words: str) -> None:
    wait_until(f'the status has "{words}"', lambda: any(words in it.text for it in judge.concerns()), every=1)


def reuse_column_name(pipeline: Pipeline, judge: Judge) -> None:
    """Gives the name of the tested column to a new one. That stops a filtered table until the file is corrected."""
    with pipeline.lock:
        for rule in pipeline.rules:
            pipeline.define(model.RenameColumn(rule.items, "region", "area"))
            second = model.Column("region#2", "region", Type.SHORT, is_held=rule.holds_columns)
            pipeline.define(model.AddColumn(rule.items, second))
    pipeline.write_all_tables()
    # A stream has no status of its own for this.
    if any(it.rule.condition and "url" in it.keys() for it in pipeline.targets.values()):  # noqa: SIM118
        await_concern(judge, STOPPED)
    pipeline.write_all_tables()
    judge.await_data(lambda rule: [rule.parts])
    pipeline.apply()


def widen(pipeline: Pipeline, _: Judge, name: str = "title") -> None:
    for rule in pipeline.rules:
        pipeline.define(model.Retype(rule.items, name, Type.WIDE))
        # The value is a number, so that a later event can retype the column.
        pipeline.write([Write(rule.items, 21, {name: "21".zfill(model.WIDE_LENGTH)})])


def reject_widening(pipeline: Pipeline, judge: Judge) -> None:
    """A view keeps each PostgreSQL copy from widening a column. The other table must continue meanwhile."""
    copies = [it for it in pipeline.targets.values() if isinstance(it, SqlCopy) and it.engine == "postgres"]
    for copy in copies:
        table = copy.rule.target_name(pipeline.model, copy.rule.items)
        spelled = pipeline.database.spell(table) if table == copy.rule.items else table
        copy.run(f'CREATE VIEW report AS SELECT "{pipeline.database.spell("code")}" FROM {copy.schema}."{spelled}"')
    # A table that shares a transaction with a stopped one waits too.
    with pipeline.lock:
        widen(pipeline, judge, "code")
        for rule in pipeline.rules:
            pipeline.write(pipeline.workload.transaction(rule, rule.items))
            pipeline.write(pipeline.workload.transaction(rule, rule.parts))
        judge.await_data(lambda rule: [rule.parts])
    pipeline.write_all_tables()
    for copy in copies:
        copy.run("DROP VIEW report")


def add_table(pipeline: Pipeline, judge: Judge) -> None:
    for rule in pipeline.rules:
        with pipeline.lock:
            pipeline.define(model.CreateTable(rule.notes, pipeline.database.columns))
            if rule.is_for_all_tables:
                pipeline.database.log_old_rows(rule.notes)
            pipeline.model.tables[rule.notes].is_published = pipeline.database.is_published(rule.notes)
            pipeline.write(pipeline.workload.fill(rule, rule.notes, PARTS))
    for rule in pipeline.rules:
        wait_until("the table is published", partial(pipeline.database.is_published, rule.notes), every=0.5)
        with pipeline.lock:
            pipeline.model.tables[rule.notes].is_published = True
    if pipeline.database.is_polled:
        # The polls of a table begin with its snapshot, which can follow the command.
        with pipeline.lock:
            pipeline.apply()
            judge.await_data()
    elif any(rule.waiting_tables(pipeline.model) for rule in pipeline.rules):
        release(pipeline, judge)


def rebuild(pipeline: Pipeline, _: Judge) -> None:
    for rule in pipeline.rules:
        pipeline.define(model.Rebuild(rule.items, above=3))


def truncate(pipeline: Pipeline, _: Judge) -> None:
    for rule in pipeline.rules:
        with pipeline.lock:
            pipeline.define(model.Truncate(rule.items))
            # The first ten keys do not return, and neither do those of the continuous writes.
            pipeline.write(pipeline.workload.fill(rule, rule.items, ITEMS[10:]))


def rename_table(pipeline: Pipeline, judge: Judge) -> None:
    """The rules must hold before the file has the new name."""
    with pipeline.lock:
        if not pipeline.database.logs_table_names:
            judge.await_data()
        for rule in pipeline.rules:
            pipeline.define(model.RenameTable(rule.items, f"{rule.name}_wares"))
    pipeline.write_all_tables()
    judge.await_data()
    pipeline.apply()


def keep_long_value(pipeline: Pipeline, judge: Judge) -> None:
    add_columns([column("body", Type.LONG)], pipeline, judge)
    for rule in pipeline.rules:
        # Row 25 enters the filter with its long value unchanged.
        pipeline.write([Write(rule.items, key, {"body": LONG_VALUE}) for key in (23, 24, 25)])
        pipeline.write([Write(rule.items, key, pipeline.workload.values(rule, rule.items, True)) for key in (24, 25)])
        if pipeline.database.key_changes is not KeyChanges.NEVER:
            pipeline.write([Write(rule.items, 23, {}, new_key=27)])


def cancel_snapshots(pipeline: Pipeline, judge: Judge) -> None:
    """Holds each table's read at a row in its middle, and cancels it there."""
    for rule in pipeline.rules:
        pipeline.write([Write(rule.items, 16, {"title": f"<<{rule.name}>>"})])
    judge.await_data()

    for rule in pipeline.rules:
        if not any(is_read_cancelled(pipeline, rule, pause) for pause in CANCEL_PAUSES):
            raise RuntimeError(f"every snapshot of {rule.items} has completed although it was cancelled")


def is_read_cancelled(pipeline: Pipeline, rule: Rule, pause: float) -> bool:
    """Returns False if the read completes, because the cancellation has not reached the source within the pause."""
    gate = pipeline.database.gate
    table = f"{pipeline.database.schema}.{rule.items}"
    gate.hold_at(rule.name)
    try:
        pipeline.highwater("snapshot", PIPELINE, table)
        wait_until("the snapshot reaches the row", lambda: gate.is_holding)
        pipeline.highwater("snapshot", PIPELINE, "--cancel")
        time.sleep(pause)
    finally:
        gate.release()

    ending = partial(snapshot_ending, pipeline, table)
    wait_until("the snapshot ends", ending, every=0.5)
    return ending() == "cancelled"


def snapshot_ending(pipeline: Pipeline, table: str) -> str:
    status = pipeline.highwater("snapshot", PIPELINE, table, "--status")
    return next((word for word in ("cancelled", "completed") if word in status), "")


def outage(pipeline: Pipeline, judge: Judge) -> None:
    """Takes all destinations down. Each that the server writes to must be reported."""
    # A stream has no connector that could notice its client's absence.
    sinks = {f"{PIPELINE}-{it.name}": slot for slot, it in pipeline.targets.items() if "url" in it.keys()}  # noqa: SIM118
    unreported = set(sinks)

    def all_are_reported() -> bool:
        unreported.difference_update(concern.part for concern in judge.concerns())
        return not unreported

    for target in pipeline.targets.values():
        target.set_available(False)
    try:
        pipeline.write_all_tables()
        wait_until("the status names every destination", all_are_reported, every=2)
    except TimeoutError:
        judge.fail(map(sinks.__getitem__, unreported), [Fault(Check.CONDITION, "the status hides the outage")])
    finally:
        for target in pipeline.targets.values():
            target.set_available(True)


def insert_many(pipeline: Pipeline, judge: Judge) -> None:
    with pipeline.lock:
        pipeline.write(
            [it for rule in pipeline.rules for it in pipeline.workload.fill(rule, rule.items, DELETED_IN_GAP)]
        )
    judge.await_data()


def delete_many(pipeline: Pipeline) -> None:
    with pipeline.lock:
        for rule in pipeline.rules:
            pipeline.write([Write(rule.items, key, None) for key in DELETED_IN_GAP])


def gap(pipeline: Pipeline, judge: Judge) -> None:
    insert_many(pipeline, judge)
    pipeline.server.kill()
    delete_many(pipeline)
    with pipeline.lock:
        pipeline.database.discard_log()
    pipeline.start_server()


def lose_data_folder(pipeline: Pipeline, judge: Judge) -> None:
    insert_many(pipeline, judge)
    pipeline.server.kill()
    shutil.rmtree(Path(pipeline.server.folder, "highwater-data"))
    delete_many(pipeline)
    pipeline.start_server()
    apply_as_advised(pipeline)


def apply_as_advised(pipeline: Pipeline, *flags: str, done: frozenset[str] = frozenset()) -> None:
    """Applies the file, and again after each flag, statement or consent of a recovery that a refusal names."""
    try:
        pipeline.apply(*flags)
    except CommandFailed as refusal:
        advised = [it for it in ("--recover", "--reveal-missing") if it in str(refusal) and it not in flags]
        statements = set(PREREQUISITE.findall(str(refusal))) - done
        if statements:
            pipeline.database.run_advice(";".join(statements))
        elif not advised and not any(target.allow_takeover(str(refusal)) for target in pipeline.targets.values()):
            raise
        apply_as_advised(pipeline, *flags, *advised[:1], done=done | statements)


def cascade(pipeline: Pipeline, judge: Judge) -> None:
    for rule in pipeline.rules:
        with pipeline.lock:
            pipeline.write(pipeline.workload.fill(rule, rule.items, PARTS))
            pipeline.define(model.AddCascade(rule.parts, rule.items))
        # A filter selects item 6, and not item 5.
        pipeline.write([Write(rule.items, key, None) for key in (5, 6)])


@dataclass(frozen=True)
class Event:
    name: str
    title: str
    run: Callable[[Pipeline, Judge], None]
    # The only destinations that the event concerns, or none for all.
    destinations: tuple[str, ...] = ()
    # Words of the concerns that the event justifies.
    causes: tuple[str, ...] = ()
    # Whether the source may be unable to deliver some changes.
    loses_changes: bool = False


INCOMPLETE = "incomplete tables"
AFTER_A_GAP = ("were lost", "instead of removing", INCOMPLETE)
LOST_POSITION = ("PG_SLOT_LOST", "MYSQL_LOG_PURGED", "SQLSERVER_CHANGES_CLEANED", "CDC-2001", "CDC-2002")

FIRST_COPY = Event("first-copy", "The pipeline starts", first_copy)
EVENTS = (
    FIRST_COPY,
    Event("late-destination", "A destination is added later", add_destinations),
    Event("add-column", "A column with a default is added", partial(add_columns, [column("state", default="new")])),
    Event(
        "add-generated-column",
        "A generated column is added",
        partial(alter_named_column, partial(model.AddColumn, column=column("echo", repeats="secret"))),
    ),
    Event("widen-column", "A column is widened", widen),
    Event(
        "rejected-schema-change",
        "A view in the copy prevents a wider column",
        reject_widening,
        destinations=("postgres",),
    ),
    Event(
        "retype-column",
        "A column changes its type and values",
        partial(alter, partial(model.Retype, column="code", type=Type.INTEGER)),
    ),
    Event(
        "retype-partitioning-column",
        "A column that partitions the lake changes its type",
        partial(alter, partial(model.Retype, column="zone", type=Type.INTEGER)),
        destinations=("iceberg",),
    ),
    Event(
        "rename-column",
        "A column is renamed",
        partial(alter_named_column, partial(model.RenameColumn, column="title", name="heading")),
    ),
    Event(
        "rename-hidden-column",
        "A hidden column is renamed",
        partial(alter_named_column, partial(model.RenameColumn, column="pin", name="tan")),
    ),
    Event("drop-column", "A column is dropped", partial(alter_named_column, partial(model.DropColumn, column="spare"))),
    Event(
        "drop-hidden-column",
        "A hidden column is dropped",
        partial(alter_named_column, partial(model.DropColumn, column="pin")),
    ),
    Event("reused-column-name", "A new column takes the name of a tested one", reuse_column_name),
    Event("typed-columns", "Columns of many types are added", add_typed_columns),
    Event("add-table", "A table is added", add_table),
    Event("truncate", "A table is truncated", truncate),
    Event("rebuild-table", "A table is rebuilt and swapped", rebuild, loses_changes=True),
    Event(
        "unchanged-long-value",
        "An update leaves a long value unchanged",
        keep_long_value,
        causes=("REPLICA IDENTITY", "without its unchanged values", INCOMPLETE),
    ),
    Event("cancelled-snapshot", "A snapshot is cancelled", cancel_snapshots, causes=("stale", INCOMPLETE)),
    # A lake's outage looks like a wrong path, which the sink does not retry.
    Event("outage", "The destination is down", outage, causes=("ICEBERG_REJECTED",)),
    Event(
        "gap",
        "The source discards a log with many deletes",
        gap,
        causes=(*LOST_POSITION, *AFTER_A_GAP),
        loses_changes=True,
    ),
    Event(
        "lost-data-folder",
        "Highwater's data folder is lost",
        lose_data_folder,
        causes=AFTER_A_GAP,
        loses_changes=True,
    ),
    Event("rename-table", "A table is renamed", rename_table),
    # It is the last event, because its foreign keys stay.
    Event(
        "cascade",
        "A delete cascades",
        cascade,
        causes=(UNLOGGED_CASCADES, "foreign key", INCOMPLETE, MISSED_CHANGES),
    ),
)
