"""Values and keys of every type, in snapshots and in changes."""

from testing.e2e.sqlserver.sqlserver_types import TYPES, column_name, create, insert
from testing.e2e.sqlserver.tests.harness import SourceTest

# Each list is in no particular order. Its values sort differently as text, or as another type.
KEYS = {
    "uniqueidentifier": [f"'{a}0000000-0000-0000-0000-00000000000{b}'" for a, b in ("19", "28", "A1", "0F", "F0")],
    "varchar(9)": ["'a-c'", "'ab'", "'a-a'", "'AD'", "'a''b'", "'é'", "''"],
    "varchar(9) COLLATE Cyrillic_General_CI_AS": ["N'я'", "N'Б'", "N'а'", "'z'"],
    "nvarchar(9) COLLATE Latin1_General_BIN2": ["N'a'", "N'A'", "N'b'", "N'日'"],
    "datetime": [f"'2024-01-01T00:00:00.{it}'" for it in ("003", "007", "000", "013", "997")],
    "datetime2(7)": ["'9999-12-31 23:59:59.9999999'", "'0001-01-01'", "'0001-01-01 00:00:00.0000001'"],
    "datetimeoffset(7)": ["'2024-01-01 12:00 +05:30'", "'2024-01-01 07:00 +00:00'", "'2024-01-01 01:00 -08:00'"],
    "money": ["922337203685477.5807", "922337203685477.5806", "-0.0001"],
    "decimal(38,0)": ["9" * 38, "9" * 37 + "8", "-1"],
    "real": ["0.1", "0.3", "1e-30"],
    "varbinary(9)": ["0x01", "0x0101", "0xFF", "0x"],
}


class AnyServer(SourceTest):
    def test_every_type_is_exact_in_snapshots_and_changes(self):
        # Two tables, because one row of all types would exceed 8,060 bytes.
        tables = {"wide": ["varchar(8000)"], "types": [it for it in TYPES if it != "varchar(8000)"]}
        for table, types in tables.items():
            self.sql(create(table, types) + insert(table, types, 0))
            self.session.enable(table)
        self.start()
        for table, types in tables.items():
            self.sql(insert(table, types, 4))
        records, wrong = self.records("rc"), []
        self.assertEqual(len(records), 16)
        for record in records:
            row = record.value["after"]
            for kind in tables[record.value["source"]["table"]]:
                expected, found = [*TYPES[kind], (None, None)][row["id"] % 4][1], row[column_name(kind)]
                if found != expected or type(found) is not type(expected):
                    wrong.append(f"{record.op} {kind}: {found!r:.60} instead of {expected!r:.60}")
        self.assertEqual(wrong, [])

    def test_values_that_sql_server_does_not_capture_are_absent(self):
        self.table("t", "id int PRIMARY KEY, n int, twice AS n * 2, old text", "(1, 1, 'kept')")
        self.start()
        self.sql("UPDATE t SET n = 2; UPDATE t SET old = 'new'; DELETE t")
        changes = self.changes("rud")
        self.assertEqual([after and after["old"] for _, _, after in changes], ["kept", "kept", "new", None])
        for _, before, after in changes:
            self.assertNotIn("twice", (before or {}) | (after or {}))
            self.assertIsNotNone((before or {}).get("old", "absent"))

    def test_half_of_a_surrogate_pair_does_not_block_the_connector(self):
        """SQL Server stores such text, for example after LEFT has cut an emoji."""
        self.table("t", "id int PRIMARY KEY, short nvarchar(9), long nvarchar(max)")
        self.start()
        self.sql("INSERT INTO t VALUES (1, CAST(0x61003DD8 AS nvarchar(9)), CAST(0x61003DD8 AS nvarchar(9)))")
        self.assertEqual(self.changes(), [("c", None, {"id": 1, "short": "a\ufffd", "long": "a\ufffd"})])

    def test_half_of_a_surrogate_pair_in_a_variant(self):
        self.table("t", "id int PRIMARY KEY, v sql_variant, n int", "(1, CAST(0x61003DD8 AS nvarchar(9)), 5)")
        self.start()
        self.sql("INSERT INTO t VALUES (2, CAST(0x61003DD8 AS nvarchar(9)), 5)")
        rows = [after for _, _, after in self.changes("rc")]
        self.assertEqual(rows, [{"id": id, "v": "a\ufffd", "n": 5} for id in (1, 2)])

    def test_a_snapshot_pages_by_every_type_of_key(self):
        for kind, values in KEYS.items():
            rows = ", ".join(f"({value}, {part})" for value in values for part in (1, 2))
            self.table(column_name(kind), f"k {kind}, part int, PRIMARY KEY (k, part)", rows)
        self.start({"incremental.snapshot.chunk.size": "3"})
        records = self.records("r")
        for kind, values in KEYS.items():
            keys = [str(it.key) for it in records if it.value["source"]["table"] == column_name(kind)]
            self.assertEqual((len(keys), len(set(keys))), (2 * len(values),) * 2, kind)
