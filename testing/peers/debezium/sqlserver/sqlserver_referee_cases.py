"""The cases of the comparison with Debezium, and the accepted differences."""

from dataclasses import dataclass, field

from testing.e2e.sqlserver.sqlserver_types import TYPES, create, insert
from testing.peers.debezium.comparison import Listed


@dataclass(frozen=True)
class Case:
    """A database whose tables are all captured. `setup` runs before the snapshot, and `changes` after it."""

    name: str
    setup: str
    changes: str
    config: dict[str, str] = field(default_factory=dict)


# Debezium leaves out the last two. The double does not send UTF-8 to mssql-jdbc, as a real server would.
COMPARED = [it for it in TYPES if not it.endswith(("UTF8", "hierarchyid", "sql_variant"))]


def every_type(name: str, config: dict[str, str]) -> Case:
    """Returns a case with every type in the snapshot, and in inserts, an update and a delete."""
    changes = insert("types", COMPARED, 11) + "UPDATE types SET c_int = 8 WHERE id = 13; DELETE types WHERE id = 3;"
    setup = create("types", COMPARED) + insert("types", COMPARED, 1)
    # Nanoseconds cannot hold these years. Debezium delivers an overflowed number, and Highwater stops.
    for wide, narrow in (("0001-01-01 00:00:00.0000000'", "1678"), ("9999-12-31 23:59:59.9999999'", "2261")):
        setup, changes = (it.replace(wide, narrow + wide[4:]) for it in (setup, changes))
    return Case(name, setup, changes, config)


TABLES = """
    CREATE TABLE items (id int PRIMARY KEY, name nvarchar(20) NOT NULL, version rowversion);
    CREATE TABLE pairs (b varchar(9), a uniqueidentifier, n int, PRIMARY KEY (a, b));
    INSERT INTO items (id, name) VALUES (1, 'one'), (2, 'two'), (3, 'three');"""
CHANGES = """
    BEGIN TRAN; INSERT INTO items (id, name) VALUES (4, 'four');
    INSERT INTO pairs VALUES ('x', '00112233-4455-6677-8899-AABBCCDDEEFF', 1);
    UPDATE items SET name = 'again' WHERE id < 3; COMMIT;
    UPDATE items SET id = 10 WHERE id = 4; UPDATE items SET id = id + 1; UPDATE pairs SET n = 2; DELETE pairs;"""
CASES = [
    every_type("types", {}),
    every_type("types_as_text", {"decimal.handling.mode": "string", "binary.handling.mode": "hex"}),
    every_type("types_for_connect", {"decimal.handling.mode": "double", "time.precision.mode": "connect"}),
    every_type("types_propagated", {"column.propagate.source.type": ".*"}),
    Case("changes", TABLES, CHANGES),
    Case("unchanged", TABLES, CHANGES, {"column.exclude.list": "dbo.pairs.n", "skip.messages.without.change": "true"}),
    Case(
        "filtered",
        TABLES,
        CHANGES,
        {"column.exclude.list": "dbo.items.version", "skipped.operations": "u", "tombstones.on.delete": "false"},
    ),
    Case(
        "instances",
        "CREATE TABLE grown (id int PRIMARY KEY); INSERT INTO grown VALUES (1);",
        """INSERT INTO grown VALUES (2); ALTER TABLE grown ADD more int; INSERT INTO grown VALUES (3, NULL);
        EXEC sys.sp_cdc_enable_table 'dbo', 'grown', @role_name = NULL, @capture_instance = 'second';
        INSERT INTO grown VALUES (4, 4);""",
        {"table.change.handling.mode": "warn"},
    ),
    Case(
        "takeover",
        "CREATE TABLE counted (id int PRIMARY KEY, n int); INSERT INTO counted VALUES (1, 0);",
        """INSERT INTO counted VALUES (2, 0); BEGIN TRAN; INSERT INTO counted VALUES (3, 0);
        UPDATE counted SET n = 1 WHERE id = 3; UPDATE counted SET id = 4 WHERE id = 3; COMMIT;
        UPDATE counted SET id = id + 10 WHERE id < 3;""",
    ),
]

# The fields of an entry are the case, the topic, the path, Debezium's value, Highwater's value and the reason. `*`
# matches any text and `|` separates alternatives. An entry that no longer occurs fails the run of all cases.
LISTED = [
    Listed(
        "types*", "*.types", "*.before.c_varchar_max|*.before.c_nvarchar_max|*.before.c_varbinary_max", "null", "*",
        "Debezium delivers null for an unchanged large column in the old row. Highwater takes it from the new row.",
    ),
    Listed(
        "types*", "*.types", "*.before.c_text|*.before.c_ntext|*.before.c_xml|*.before.c_image",
        '"__debezium_unavailable_value"|"X19kZWJleml1bV91*"|"5f5f646562657a69756d*"', '"a"|"<a>1</a>"|"AQ=="|"01"',
        "For these types, Debezium delivers its placeholder in that case.",
    ),
    Listed(
        "types*", "*.types", "*.before.c_text|*.before.c_ntext|*.before.c_image", "null", "<absent>",
        "A change table lacks these values of a deleted row. Debezium delivers null, and Highwater omits the field.",
    ),
    Listed(
        "types*", "*.types", "*.c_datetimeoffset_7", '"0000-12-30T*"', '"0001-01-01T*"',
        "Debezium moves a datetimeoffset in the year 1 by two days, the difference from the Julian calendar.",
    ),
    Listed(
        "*", "*", "*.source.snapshot", '"first"', '"last_in_data_collection"',
        "The only row of the first table has both properties. Highwater reports the end of the table.",
    ),
]  # fmt: skip
