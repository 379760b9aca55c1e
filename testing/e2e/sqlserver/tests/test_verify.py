"""Verifies and audits copies of SQL Server in a real PostgreSQL and a real MariaDB."""

# suite: part=sqlserver-verify full

import itertools
import json
import threading
from urllib.parse import urlsplit

from testing.e2e.sqlserver.sqlserver_types import TYPES
from testing.e2e.sqlserver.tests.harness import PASSWORD, READER, URL, SourceTest, new_folder
from testing.e2e.verify.audited import FAST_AUDIT, audit_of, await_audit, differences
from testing.e2e.verify.engines import Schema
from testing.support.waiting import wait_until

CONVERTED = ["--sink-set", "time.truncate.enabled=true", "--sink-set", "convert.long.decimals=round"]
# Each type's query for a key has its own conversion.
KEYS = {
    "bit": "1",
    "decimal(9,3)": "1.5",
    "char(4)": "'a'",
    "varchar(9)": "'O''B'",
    "nvarchar(9)": "N'é'",
    "binary(2)": "0x00FF",
    "date": "'2024-02-29'",
    "datetime": "'2024-02-29T13:14:15.003'",
    "datetime2(7)": "'2024-02-29 13:14:15.1234567'",
    "datetimeoffset(3)": "'2024-02-29 00:14:15.120+05:30'",
    "uniqueidentifier": "'6F9619FF-8B86-D011-B42D-00C04FC964FF'",
}


class AnyServer(SourceTest):
    def setUp(self):
        super().setUp()
        self.use_own_server()
        self.sink = f"{self.name}-sink"

    def url(self, password=PASSWORD):
        query = urlsplit(URL).query if URL else "encrypt=disable"
        return f"sqlserver://{READER}:{password}@{self.address.host}:{self.address.port}/{self.name}?{query}"

    def command(self, *words, code=0):
        done = self.server.run(words)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.assertNotIn(PASSWORD, done.stdout + done.stderr)
        return done

    def replicate(self, target, *flags):
        self.captured()
        return self.command("replicate", self.url(), target.url(), "--until-caught-up", *flags).stderr

    def verify(self, target, *flags, code=0):
        return self.command("verify", self.url(), target.url(), "--recheck", "0s", *flags, code=code)

    def found(self, target):
        return differences(self.verify(target, "--json", code=1).stdout)

    def test_every_type_is_equal_and_every_kind_of_key_finds_its_row(self):
        columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(TYPES))
        rows = [", ".join(values[row][0] for values in TYPES.values()) for row in range(3)]
        self.table("types", f"id int PRIMARY KEY, {columns}", ", ".join(f"({n}, {it})" for n, it in enumerate(rows)))
        key = ", ".join(f"k{number}" for number in range(len(KEYS)))
        parts = ", ".join(f"k{number} {kind} NOT NULL" for number, kind in enumerate(KEYS))
        self.table("keyed", f"{parts}, n int, PRIMARY KEY ({key})", f"({', '.join(KEYS.values())}, 1)")
        self.table("heap", "a int, b nvarchar(9)", "(1, N'x'), (1, N'x'), (2, NULL)")
        for engine, schema in (("postgres", "dbo."), ("mysql", "")):
            with self.subTest(engine):
                target = Schema.create(engine)
                self.replicate(target, "--name", engine, *CONVERTED)
                self.assertIn("All tables are equal", self.verify(target).stdout)
                target.run(f"""UPDATE {schema}keyed SET n = 2; DELETE FROM {schema}heap WHERE a = 2;
                    UPDATE {schema}types SET c3 = 8 WHERE id = 2; UPDATE {schema}types SET id = 9 WHERE id = 0""")
                [keyed] = [it for it in self.found(target) if it.startswith("keyed")]
                self.assertRegex(keyed, "^keyed different 1/1.5/a/O'B/é/.* n$")
                others = {"types different 2 c3", "types missing 0", "types extra 9", "heap missing 2/None"}
                self.assertEqual(self.found(target), others | {keyed})

    def test_hidden_columns_are_ignored_and_uncaptured_parts_are_named(self):
        self.table("t", "id int PRIMARY KEY, card nvarchar(9), pin int, twice AS id * 2", "(1, N'4111', 7)")
        self.sql("ALTER TABLE t ADD late int; CREATE TABLE plain (id int PRIMARY KEY)")
        target = Schema.create("postgres")
        hiding = ["--set", "column.mask.with.4.chars=dbo.t.card", "--set", "column.exclude.list=dbo.t.pin"]
        self.replicate(target, *hiding, *FAST_AUDIT)
        self.assertRegex(self.verify(target, code=1).stdout, r"dbo.plain\n +error .*no capture instance")
        printed = self.verify(target, "--tables", "t", code=1).stdout
        for line in ("ignored +column card", "ignored +column pin", "ignored +column twice", "missing +column late"):
            self.assertRegex(printed, line)
        self.verify(target, "--tables", "t", "--strict", "--ignore-columns", "t.late")
        self.verify(target, "--tables", "t,typo", code=6)
        self.verify(target, "--ignore-columns", "typo", code=6)
        self.assertIn("SQLCMDPASSWORD", self.command("verify", self.url("wrong"), target.url(), code=4).stderr)
        printed = self.command("pipeline", "verify", self.name, "--recheck", "0s", code=1).stdout
        self.assertRegex(printed, "(?s)column late.*unchecked +dbo.plain")
        await_audit(self.server, self.sink, matched=1, unchecked=2)
        wait_until("both have a reason", lambda: len(audit_of(self.server, self.sink)["tables"]) == 2)
        self.assertIn("matched, except for column late", str(audit_of(self.server, self.sink)["tables"]))

    def test_a_column_that_is_no_longer_captured_fails_while_its_values_are_still_equal(self):
        self.table("t", "id int PRIMARY KEY, item varchar(9), n int", "(1, 'bolt', 1)")
        target = Schema.create("postgres")
        self.replicate(target)
        self.session.enable("t", "other_tool", columns="id,n")
        self.sql("UPDATE t SET item = 'nut'")
        self.replicate(target)
        self.assertEqual(target.run("SELECT item FROM dbo.t"), "nut")
        self.verify(target)

        self.sql("EXEC sys.sp_cdc_disable_table 'dbo', 't', 'dbo_t'")
        self.captured()
        self.assertIn("lacks column item", self.verify(target, code=1).stdout)
        self.server.kill()
        self.assertIn("lacks column item", self.verify(target, code=1).stdout)
        self.verify(target, "--tables", "t", "--ignore-columns", "t.item")

    def test_a_repair_reads_tables_again_for_one_copy(self):
        self.table("t", "id int PRIMARY KEY, n int", "(1, 1), (2, 2), (3, 3)")
        self.table("heap", "a int, b int", "(1, 1), (1, 1), (2, 2)")
        self.captured()
        targets = {name: Schema.create("postgres") for name in ("mirror", "keeping", "other")}
        destinations = {name: {"url": target.url()} for name, target in targets.items()}
        destinations["keeping"]["settings"] = {"delete.enabled": "false"}
        file = new_folder() / "pipeline.yaml"
        file.write_text(json.dumps({"name": "shop", "source": {"url": self.url()}, "destinations": destinations}))
        self.command("pipeline", "apply", str(file), "--yes")
        self.command("pipeline", "verify", "shop")
        for target in targets.values():
            target.run("UPDATE dbo.t SET n = 9 WHERE id = 1; UPDATE dbo.t SET id = 7 WHERE id = 2")
        # Without its column, the comparison samples the table.
        targets["mirror"].run("DELETE FROM dbo.heap WHERE a = 2; ALTER TABLE dbo.heap DROP b")
        self.assertIn("b", self.verify(targets["mirror"], "--tables", "heap", code=1).stdout.split())
        targets["mirror"].run("ALTER TABLE dbo.heap ADD b int")
        repair = "pipeline", "repair", "shop", "--recheck", "0s", "--destination"
        self.assertIn("Read the whole table again", self.command(*repair, "mirror", code=3).stdout)
        self.command(*repair, "mirror", "--yes")
        self.assertIn("extra rows stay", self.command(*repair, "keeping", "--yes", code=1).stdout)
        query = "SELECT string_agg(id || ':' || n, ' ' ORDER BY id) FROM dbo.t"
        rows = [target.run(query) for target in targets.values()]
        self.assertEqual(rows, ["1:1 2:2 3:3", "1:1 2:2 3:3 7:2", "1:9 3:3 7:2"])
        self.assertEqual(targets["mirror"].run("SELECT count(*), sum(b) FROM dbo.heap"), "3|4")

    def test_the_audit_finds_only_real_differences_under_writes_and_in_another_sort_order(self):
        rows = ", ".join(f"(N'{'aB'[number % 2]}{number}', 0)" for number in range(1_000))
        self.table("Codes", "Code nvarchar(9) PRIMARY KEY, N int", rows)
        self.sql("INSERT INTO Codes SELECT N'C' + Code, 0 FROM Codes")
        target = Schema.create("mysql")
        self.replicate(target, "--lower-case-names", *FAST_AUDIT)
        stopped = threading.Event()

        def write():
            for number in itertools.takewhile(lambda _: not stopped.wait(0.3), itertools.count()):
                self.sql(f"UPDATE Codes SET N = {number} WHERE Code = N'a2'")

        (writer := threading.Thread(target=write)).start()
        try:
            await_audit(self.server, self.sink, matched=2)
            self.command("pipeline", "verify", self.name)
        finally:
            stopped.set()
            writer.join()
        target.run("UPDATE codes SET code = 'Ax' WHERE code = 'a4'; UPDATE codes SET n = 9 WHERE code = 'CB7'")
        expected = ["different Code=CB7 in N", "extra Code=Ax", "missing Code=a4"]

        def listed():
            return sorted(row for it in audit_of(self.server, self.sink)["tables"] for row in it.get("rows", []))

        wait_until("the audit lists the rows", lambda: listed() == expected, details=listed)
        self.assertIn(f"highwater snapshot {self.name} dbo.Codes", self.cli("status"))
        self.command("snapshot", self.name, "dbo.Codes")
        await_audit(self.server, self.sink, matched=2, different=0)
