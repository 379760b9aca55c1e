"""A client's process, what it has booked, and how that differs from the source."""

import os
import re

from testing.support import processes

# Whoever holds this lock stops every sink inside of its next commit.
GATE = 7
SCHEMA = """
CREATE SCHEMA {name};
CREATE TABLE {name}.booked (record_id text NOT NULL {key}, id bigint, amount numeric, n bigserial);
CREATE INDEX ON {name}.booked (id);
CREATE INDEX ON {name}.booked (record_id);
CREATE FUNCTION {name}.gate() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_advisory_xact_lock_shared({gate}); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER gate AFTER INSERT ON {name}.booked INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION {name}.gate();"""
FAULTS = {
    "missing": "SELECT id, amount::text FROM payments EXCEPT ALL SELECT id, amount::text FROM {}.booked",
    "surplus": "SELECT id, amount::text FROM {}.booked EXCEPT ALL SELECT id, amount::text FROM payments",
    "out of order": "SELECT FROM (SELECT id < lag(id) OVER (ORDER BY n) AS late FROM {}.booked) b WHERE late",
    "torn": """SELECT FROM payments p JOIN {}.booked b USING (id)
               GROUP BY p.xmin::text HAVING count(DISTINCT b.xmin::text) > 1""",
}


class Printer:
    """A program with a folder of its own, which prints each change at least once."""

    def __init__(self, shop, name, command):
        self.shop, self.name, self.command = shop, name, command
        self.log = shop.folder / name / "log"
        self.log.parent.mkdir()
        self.child = None

    def start(self):
        """Starts it on what it left."""
        told = {"SERVER": self.shop.url, "CONSUMER": self.name, "SOURCE": self.shop.conninfo}
        told["SINK"] = f"{self.shop.conninfo}?options=-csearch_path%3D{self.name}"
        self.child = processes.start(self.command, self.log, cwd=self.log.parent, env=os.environ | told)

    def kill(self):
        """kill -9."""
        self.must_live()
        processes.kill(self.child)

    def must_live(self):
        """No kill, its own or the server's, may end in an error."""
        if self.child.poll() is not None:
            raise RuntimeError(f"{self.name} ended by itself:\n{processes.tail_of(self.log)}")

    def has(self, payment):
        """Whether it has come so far."""
        self.must_live()
        return f'"id":{payment},' in self.log.read_text()

    def faults(self):
        """The number of each kind of fault."""
        printed = map("|".join, re.findall(r'"id":(\d+),"amount":"([\d.]+)"', self.log.read_text()))
        return {"missing": len(set(self.shop.sql("SELECT id, amount FROM payments;")).difference(printed))}


class Sink(Printer):
    """One that books payments into a schema of its own."""

    def __init__(self, shop, name, command, keyed=False, whole=False):
        super().__init__(shop, name, command)
        self.judged = [fault for fault in FAULTS if whole or fault != "torn"]
        shop.sql(SCHEMA.format(name=name, key="UNIQUE" if keyed else "", gate=GATE))

    def has(self, payment):
        self.must_live()
        return self.shop.sql(f"SELECT 1 FROM {self.name}.booked WHERE id = {payment};")

    def faults(self):
        count = lambda query: int(*self.shop.sql(f"SELECT count(*) FROM ({query.format(self.name)}) f;"))
        return {fault: count(FAULTS[fault]) for fault in self.judged}
