"""Tables with a history, as old databases have them, from a scripted Oracle database into PostgreSQL or a stream."""

# suite: part=oracle-history full

import json
import unittest
from contextlib import closing
from pathlib import Path

from testing.e2e.migrations.replication import replication
from testing.e2e.oracle.editing_relay import Edit, EditingRelay
from testing.support.waiting import wait_until

# The name that SET UNUSED gives the third column.
UNUSED = "SYS_C00003_25082810:15:42$"
UNSUPPORTED_OPERATION = 255


class HistoryTest(unittest.TestCase):
    """Captures the table T. A copy reads a table again where needed; the mode `fail` reports it as stale, or stops."""

    def setUp(self):
        self.pipeline = self.enterContext(replication("oracle", "postgres"))
        self.server = self.pipeline.server
        self.relay = self.enterContext(closing(EditingRelay(self.pipeline.source.port)))

    def tearDown(self):
        # An edit that matches nothing would leave an ordinary table, and the test would prove nothing.
        self.assertEqual([edit for edit in self.relay.edits if not edit.has_matched and not edit.until_sent], [])

    def source(self, *commands):
        for command in (*commands, "settle"):
            self.pipeline.source.run(command)

    def edit(self, column, pattern, replacement=None, **effects):
        self.relay.edits.append(Edit(column, pattern, replacement, **effects))

    def hide_redo(self, pattern):
        self.edit("SQL_REDO", pattern, hides_row=True)

    def show_ddl(self, simulated, statement):
        """Shows `statement` in the redo instead of each DDL statement that contains `simulated`."""
        self.edit("SQL_REDO", f"^(ALTER|TRUNCATE) .*{simulated}.*", statement)

    def run_ddl(self, statement, table="T"):
        """Writes a statement into the redo of a table with a key, and changes only its LAST_DDL_TIME."""
        self.show_ddl(f"{table} ADD PRIMARY KEY", statement)
        self.source(f"alter {table} add_key ID")

    def apply(self, destination, **source):
        self.pipeline.start()
        url = f"oracle://c##cdc:secret@127.0.0.1:{self.relay.port}/ORCL"
        spec = {"name": "shop", "source": {"url": url, "tables": ["shop.t"], **source}, "destinations": destination}
        file = Path(self.server.log).with_name("shop.yaml")
        file.write_text(json.dumps(spec))
        return self.server.run(["pipeline", "apply", str(file)])

    def try_copy(self, **source):
        return self.apply({"copy": {"url": self.pipeline.target.url(), "audit": False}}, **source)

    def start_copy(self, *rows, **source):
        done = self.try_copy(**source)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.await_copy(*rows)

    def start_stream(self, settings=None, **source):
        settings = {"cdc.table.change.handling.mode": "fail", **(settings or {})}
        done = self.apply({"app": {"stream": {}}}, settings=settings, **source)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.await_record("snapshot_end")

    def while_stopped(self, *commands):
        self.server.run("highwater connector stop shop").check_returncode()
        self.source(*commands)
        self.server.run("highwater connector resume shop").check_returncode()

    def copy(self, columns="*"):
        try:
            return self.pipeline.target.run(f'SELECT {columns} FROM "SHOP"."T" ORDER BY "ID"').split()
        except RuntimeError as error:
            return [str(error)]

    def topic(self, name="shop"):
        return self.server.run(["topic", "read", name]).stdout

    def status(self):
        return json.dumps(self.server.rest("GET", "/connectors/shop/status"))

    def details(self):
        return f"the copy has {self.copy()}\n{self.status()}"

    def await_copy(self, *rows, columns="*"):
        wait_until(f"the copy has {rows}", lambda: self.copy(columns) == list(rows), every=0.2, details=self.details)

    def await_record(self, text, topic="shop"):
        wait_until(f"{topic} has {text}", lambda: text in self.topic(topic), every=0.3, details=self.details)

    def await_status(self, text):
        wait_until(f"the status has {text}", lambda: text in self.status(), every=0.2, details=self.details)

    def await_stale(self):
        self.await_status('"table": "SHOP.T"')

    def reads(self):
        """Returns the number of queries of T so far."""
        return int(self.pipeline.source.run("heard SHOP.T"))


class Columns(HistoryTest):
    def test_hidden_columns_between_the_others_shift_no_value(self):
        self.source("create T A ORA_ARCHIVE_STATE SYS_NC00004$ B", "insert T ID=1 A=a ORA_ARCHIVE_STATE=0 B=b")
        self.start_copy("1|a|b")
        self.source("insert T ID=2 A=c ORA_ARCHIVE_STATE=0 SYS_NC00004$=01 B=d", "update T 1 SYS_NC00004$=01")
        self.source("update T 1 B=e")
        self.await_copy("1|a|e", "2|c|d")

    def test_a_snapshot_has_the_archived_rows(self):
        self.source("create T A ORA_ARCHIVE_STATE", "insert T ID=1 A=active ORA_ARCHIVE_STATE=0")
        self.source("insert T ID=2 A=archived ORA_ARCHIVE_STATE=1")
        # A session sees only active rows by default. The redo has the changes of all rows.
        self.edit("A", "^archived$", hides_row=True, until_sent=b"ROW ARCHIVAL VISIBILITY = ALL")
        self.start_copy("1|active", "2|archived")

    def test_an_old_unused_column_is_skipped_in_redo_with_positions(self):
        self.source(f"create T A {UNUSED} B", f"insert T ID=1 A=a {UNUSED}=classified B=b")
        self.start_copy("1|a|b")
        # Until a change has been mined, the offset has no redo address, and a migration then costs a read.
        self.source("update T 1 B=mined")
        self.await_copy("1|a|mined")
        reads = self.reads()
        self.while_stopped("update T 1 B=c", "alter T add_column C", "insert T ID=2 B=d C=e")
        self.await_copy("1|a|c|", "2||d|e")
        self.assertEqual(self.reads(), reads)
        self.pipeline.assert_never_logged("classified")

    def test_a_column_that_is_set_unused_and_added_again_loses_its_values(self):
        self.source("create T A B", "insert T ID=1 A=a B=old", "insert T ID=2 A=b B=old")
        self.start_copy("1|a|old", "2|b|old")
        self.show_ddl("RENAME COLUMN", "ALTER TABLE SHOP.T SET UNUSED (B)")
        self.source(f"alter T rename_column B {UNUSED}", "alter T add_column B", "update T 2 B=new")
        self.await_copy("1|a|", "2|b|new")

    def test_a_column_that_is_dropped_and_added_again_during_a_stop_loses_its_values(self):
        self.source("create T A B", "insert T ID=1 A=old B=b", "insert T ID=2 A=old B=c")
        self.start_copy("1|old|b", "2|old|c")
        self.while_stopped("update T 1 A=late", "alter T drop_column A", "alter T add_column A", "update T 2 A=new")
        self.await_copy("1||b", "2|new|c", columns='"ID", "A", "B"')

    def test_a_column_that_becomes_invisible_keeps_its_values(self):
        self.source("create T A B", "insert T ID=1 A=a B=b")
        self.start_copy("1|a|b")
        self.edit("COLUMN_NAME", "^A$", cells={"COLUMN_ID": None, "HIDDEN_COLUMN": "YES"})
        self.edit("COLUMN_NAME", "^B$", cells={"COLUMN_ID": 2})
        self.run_ddl("ALTER TABLE SHOP.T MODIFY (A INVISIBLE)")
        self.source("insert T ID=2 A=c B=d")
        self.await_copy("1|a|b", "2|c|d", columns='"ID", "A", "B"')

    def test_a_virtual_column_that_is_added_during_a_stop_shifts_no_value(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        self.while_stopped("update T 1 A=b", "alter T add_virtual V", "alter T add_column B", "insert T ID=2 A=c B=d")
        self.await_copy("1|b|", "2|c|d")

    def test_a_column_that_is_added_after_a_constraint_gets_its_default(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        self.show_ddl("STATE", "ALTER TABLE SHOP.T ADD (CHECK (ID > 0), STATE VARCHAR2(30) DEFAULT 'new')")
        self.source("alter T add_column STATE new")
        self.await_copy("1|a|new")

    def test_an_excluded_column_stays_hidden_if_its_rename_ends_with_a_nul(self):
        self.source("create T A PIN", "insert T ID=1 A=a PIN=classified")
        self.start_copy("1|a", exclude_columns=["t.pin"])
        self.edit("SQL_REDO", "TO CODE$", "TO CODE\0")
        self.source("alter T rename_column PIN CODE", "insert T ID=2 A=b CODE=classified")
        self.await_copy("1|a", "2|b")
        self.pipeline.assert_never_logged("classified")

    def test_a_table_with_more_than_255_columns_keeps_its_last_values(self):
        names = [f"COLUMN_{number}" for number in range(300)]
        cells = " ".join(f"{name}={number}" for number, name in enumerate(names))
        self.source(f"create T {' '.join(names)}")
        self.start_copy()
        self.source(f"insert T ID=1 {cells}", "update T 1 COLUMN_0=first COLUMN_299=last")
        self.await_copy("|".join(["1", "first", *map(str, range(1, 299)), "last"]))

    def test_a_dead_letter_lacks_the_values_of_an_excluded_column_that_is_now_unused(self):
        self.source("create T A PIN", "insert T ID=1 A=a PIN=classified")
        self.start_stream(exclude_columns=["t.pin"], settings={"cdc.on.decode.error": "dlq"})
        self.show_ddl("RENAME COLUMN", "ALTER TABLE SHOP.T SET UNUSED (PIN)")
        self.edit("SQL_REDO", "\"A\" = 'b'", '"A" = Unsupported Type')
        self.source(f"alter T rename_column PIN {UNUSED}", "update T 1 A=b")
        self.await_record("CDC-3001", "shop.cdc.dlq")
        self.assertNotIn("classified", self.topic("shop.cdc.dlq"))


class IncompleteRedo(HistoryTest):
    def test_a_column_that_the_log_group_lacks_keeps_its_value(self):
        self.source("create T A B", "insert T ID=1 A=a B=b", "insert T ID=2 A=c B=d")
        self.edit("LOG_GROUP_TYPE", "ALL COLUMN", "PRIMARY KEY")
        self.edit("SQL_REDO", " and \"B\" = '.'", "")
        self.start_copy("1|a|b", "2|c|d")
        self.source("update T 1 A=e", "rekey T 2 3")
        self.await_copy("1|e|b", "3|c|d")

    def test_an_insert_without_its_trailing_null_inherits_no_value(self):
        self.source("create T A B", "insert T ID=1 A=a B=old")
        self.start_copy("1|a|old")
        self.edit("SQL_REDO", r'^(insert .*),"B"(\).*),NULL\)', r"\1\2)")
        self.source("delete T 1;insert T ID=1 A=b")
        self.await_copy("1|b|")

    def test_an_update_without_a_where_clause_changes_only_its_row(self):
        self.source("create T A", "insert T ID=1 A=a", "insert T ID=2 A=b")
        self.start_copy("1|a", "2|b")
        self.edit("SQL_REDO", " where .*", "")
        self.source("update T 1 A=c")
        self.await_copy("1|c", "2|b")

    def test_an_unsupported_row_of_a_compressed_block_is_read_from_the_table(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        self.edit("SQL_REDO", ".*'packed'.*", "Unsupported", cells={"OPERATION_CODE": UNSUPPORTED_OPERATION})
        self.source("update T 1 A=packed")
        self.await_copy("1|packed")

    def test_an_unsupported_row_of_a_compressed_block_stops_a_stream(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_stream()
        self.edit("SQL_REDO", ".*'packed'.*", "Unsupported", cells={"OPERATION_CODE": UNSUPPORTED_OPERATION})
        self.source("update T 1 A=packed")
        self.await_status("CDC-3001")

    def roll_back_to_savepoint(self, undo_cells):
        """Runs a transaction that updates row 1, rolls that back, and inserts row 2."""
        self.source("create T A", "insert T ID=1 A=kept")
        self.start_copy("1|kept")
        self.edit("SQL_REDO", "set \"A\" = 'kept'", cells={"ROLLBACK": 1, **undo_cells})
        self.source("update T 1 A=undone;update T 1 A=kept;insert T ID=2 A=b")

    def test_an_undo_row_with_the_rowid_of_its_change_reverses_it(self):
        self.roll_back_to_savepoint({})
        self.await_copy("1|kept", "2|b")
        self.assertNotIn("undone", self.topic())

    def test_an_undo_row_with_the_rowid_of_another_row_piece_reverses_its_change(self):
        self.roll_back_to_savepoint({"ROW_ID": "AAAR3sAAEAAAAZZAAB"})
        self.await_copy("1|kept", "2|b")

    def test_an_undo_row_without_a_rowid_reverses_its_change(self):
        self.roll_back_to_savepoint({"ROW_ID": "A" * 18})
        self.await_copy("1|kept", "2|b")


class Keys(HistoryTest):
    def test_a_renamed_constraint_and_index_read_nothing_again(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        reads = self.reads()
        for column in "CONSTRAINT_NAME", "INDEX_NAME":
            self.edit(column, "^PK_T$", "T_KEY")
        self.run_ddl("ALTER TABLE SHOP.T RENAME CONSTRAINT PK_T TO T_KEY")
        self.while_stopped("update T 1 A=b")
        self.await_copy("1|b")
        self.assertEqual(self.reads(), reads)

    def test_a_key_that_was_never_validated_is_reported(self):
        self.source("create T A", "insert T ID=1 A=a", "insert T ID=1 A=b")
        self.edit("CONSTRAINT_NAME", "^PK_T$", cells={"VALIDATED": "NOT VALIDATED"})
        self.edit("TABLE_NAME", "^T$", cells={"VALIDATED": "NOT VALIDATED"})
        done = self.try_copy()
        if "validate" not in (done.stdout + done.stderr).lower():
            wait_until("the status names the key", lambda: "validate" in self.status().lower(), details=self.details)

    def test_a_key_that_is_recreated_with_more_columns_keeps_rows_apart(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        self.while_stopped("alter T drop_key", "insert T ID=1 A=b", "alter T add_key ID A")
        wait_until("the copy has both rows", lambda: sorted(self.copy()) == ["1|a", "1|b"], details=self.details)

    def move_rows_without_key(self, clause):
        self.source("create T A", "insert T ID=1 A=a", "alter T drop_key")
        self.start_stream(settings={"cdc.key.missing": "rowid"})
        self.show_ddl("DROP PRIMARY KEY", f"ALTER TABLE SHOP.T {clause}")
        self.source("alter T drop_key")

    def test_a_shrunk_table_with_rowid_keys_is_stale(self):
        self.move_rows_without_key("SHRINK SPACE CASCADE")
        self.await_stale()

    def test_a_newly_partitioned_table_with_rowid_keys_is_stale(self):
        self.move_rows_without_key("MODIFY PARTITION BY HASH (ID) PARTITIONS 4 ONLINE")
        self.await_stale()

    def test_a_table_with_rowid_keys_is_stale_after_its_partitions_are_coalesced(self):
        self.move_rows_without_key("COALESCE PARTITION")
        self.await_stale()


class Segments(HistoryTest):
    def test_a_table_that_is_moved_and_compressed_is_not_read_again(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        reads = self.reads()
        self.run_ddl("ALTER TABLE SHOP.T MOVE ONLINE ROW STORE COMPRESS ADVANCED")
        self.edit("SQL_REDO", "^update", cells={"ROW_ID": "AAAZZZAAEAAAAZZAAB"})
        self.source("update T 1 A=b")
        self.await_copy("1|b")
        self.assertEqual(self.reads(), reads)

    def test_rows_of_a_new_interval_partition_arrive(self):
        self.source("create T A", "insert T ID=1 A=a")
        self.start_copy("1|a")
        self.edit("SQL_REDO", "'later'", cells={"DATA_OBJ#": 987_654})
        self.source("insert T ID=2 A=later")
        self.await_copy("1|a", "2|later")

    def replace_row_without_redo(self):
        self.source("create PARENT A", "create T A", "insert T ID=1 A=a", "insert T ID=2 A=b")
        self.start_copy("1|a", "2|b")
        self.hide_redo("^(delete|insert)")
        self.source("delete T 1;insert T ID=3 A=c")

    def test_an_exchanged_partition_is_read_again(self):
        self.replace_row_without_redo()
        self.run_ddl("ALTER TABLE SHOP.T EXCHANGE PARTITION FOR (1) WITH TABLE SHOP.STAGE WITHOUT VALIDATION")
        self.await_copy("2|b", "3|c")

    def test_a_table_that_is_exchanged_with_a_partition_is_read_again(self):
        self.replace_row_without_redo()
        self.run_ddl("ALTER TABLE PARENT EXCHANGE PARTITION P1 WITH TABLE T", table="PARENT")
        self.await_copy("2|b", "3|c")


class Redefinition(HistoryTest):
    """DBMS_REDEFINITION fills an interim table, and swaps the two names without a statement in the redo."""

    SWAP = ("alter T rename SWAPPED", "alter INTERIM rename T", "alter SWAPPED rename INTERIM")

    def fill_interim(self, value):
        self.source("create T A", "insert T ID=1 A=a", "create INTERIM A", f"insert INTERIM ID=1 A={value}")
        self.hide_redo("RENAME TO")

    def test_changes_of_the_new_table_arrive(self):
        self.fill_interim("a")
        self.start_copy("1|a")
        self.source(*self.SWAP, "insert T ID=2 A=b")
        self.await_copy("1|a", "2|b")

    def test_a_column_that_only_the_new_table_has_is_copied(self):
        self.fill_interim("a")
        self.source("alter INTERIM add_column B new")
        self.start_copy("1|a")
        self.source(*self.SWAP, "insert T ID=2 A=b B=c")
        self.await_copy("1|a|new", "2|b|c")

    def test_values_that_were_mapped_during_a_stop_are_read_again(self):
        self.fill_interim("mapped")
        self.start_copy("1|a")
        self.while_stopped(*self.SWAP)
        self.await_copy("1|mapped")

    def test_mapped_values_are_read_again(self):
        self.fill_interim("mapped")
        self.start_copy("1|a")
        self.source(*self.SWAP, "insert T ID=2 A=b", "alter INTERIM drop")
        self.await_copy("1|mapped", "2|b")

    def test_changes_of_the_former_table_do_not_reach_the_copy(self):
        self.fill_interim("a")
        self.start_copy("1|a")
        self.source(*self.SWAP, "delete INTERIM 1", "insert T ID=2 A=b")
        self.await_copy("1|a", "2|b")

    def test_a_stream_reports_the_changes_that_a_stop_has_missed(self):
        self.fill_interim("a")
        self.start_stream()
        self.while_stopped("delete T 1", *self.SWAP)
        self.await_stale()
