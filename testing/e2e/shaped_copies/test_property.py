"""Each shaped destination equals its SELECT through random writes, migrations, edits of the rules and kills.

HW_SEED repeats a history, and HW_CASES sets its length.
"""

# suite: part=shaped-copies/property full rotates

import os
import random

from testing.e2e.shaped_copies.copies import Rules, ShapedCopies

SCHEMA = """
    CREATE TABLE customers (id int PRIMARY KEY, email varchar(64) UNIQUE, phone text, region varchar(9), card text);
    CREATE TABLE orders (id int PRIMARY KEY, region varchar(9), total decimal(8, 2), note text);
    CREATE TABLE tokens (id varchar(40) PRIMARY KEY, total decimal(8, 2));
    CREATE TABLE visits (id int, region varchar(9), email varchar(64));"""

CONDITIONS = [
    "{region} = 'eu' and {total} >= 10",
    "not ({region} in ('us', 'EU') or {total} < 9.5)",
    "{region} is null or {region} > 'eu'",
    "{region} <> 'eu' and {total} is not null",
]


class Histories(ShapedCopies):
    has_readers = True

    def test_from_postgres(self) -> None:
        self.start_maria(is_source=False)
        self.run_history(SCHEMA + "ALTER TABLE orders ALTER note SET STORAGE EXTERNAL;")

    def test_from_mariadb(self) -> None:
        self.start_maria(is_source=True)
        self.run_history(SCHEMA)

    def run_history(self, schema: str) -> None:
        seed = int(os.environ.get("HW_SEED") or random.randrange(10**9))
        print(f"HW_SEED={seed}")
        self.random = random.Random(seed)
        self.serial = 0

        self.customers = Rules.of("customers", "id email phone region card", masks={"email": "hash", "phone": None})
        self.customers.listed = ["id", "email", "phone"]
        self.orders = Rules.of("orders", "id region total note", where=CONDITIONS[0], renames={"total": "amount"})
        self.orders.copy = "eu_orders"
        self.tokens = Rules.of("tokens", "id total", where="{total} > 9", masks={"id": "hash"})
        visits = Rules.of("visits", "id region email", where="{region} >= 'eu'", masks={"email": "hash"})
        visits.has_key = False
        self.rules = [self.customers, self.orders, self.tokens, visits]
        self.ids: dict[int, list[str]] = {id(rules): [] for rules in self.rules}

        self.begin(schema + "".join(self.insert(rules) for rules in self.rules * 30), *self.rules)
        self.check()

        steps = [self.rename_column, self.rename_table, self.add_column, self.retype, self.truncate]
        steps += [self.edit_condition, self.edit_list, self.edit_mask, self.edit_key, self.edit_names]
        self.random.shuffle(steps)
        for number in range(int(os.environ.get("HW_CASES", len(steps)))):
            step = steps[number % len(steps)]
            kills = self.random.random() < 0.5
            print(step.__name__, "and a kill" if kills else "", flush=True)

            self.write_rows()
            step()
            self.write_rows()
            if kills:
                self.server.kill()
                self.write_rows()
                self.serve()
            self.check()

    def fresh(self) -> int:
        self.serial += 1
        return self.serial

    def value(self, rules: Rules, column: str) -> str:
        private = f"'PRIVATE-{self.fresh()}'"
        if column == "id":
            self.ids[id(rules)].append(private if rules is self.tokens else str(self.serial))
            return self.ids[id(rules)][-1]

        choices = {
            "region": ["'eu'", "'eu'", "'eu'", "'EU'", "'eu '", "'us'", "'éu'"],
            "total": ["9", "9.5", "9.99", "10", "100", "100"],
            "note": ["'it''s'", f"repeat('long {self.serial}', 500)"],
        }
        return self.random.choice([*choices.get(column, [private] * 3), "NULL"])

    def insert(self, rules: Rules) -> str:
        values = ", ".join(self.value(rules, column) for column in rules.names)
        return f"INSERT INTO {rules.table} ({', '.join(rules.names.values())}) VALUES ({values});"

    def statement(self) -> str:
        rules = self.random.choice([*self.rules, self.orders])
        row = f"WHERE {rules.names['id']} = {self.random.choice(self.ids[id(rules)][-20:])};"
        chance = self.random.random()
        if chance < 0.3:
            return self.insert(rules)
        if chance < 0.4:
            return f"DELETE FROM {rules.table} {row}"

        columns = self.random.sample(list(rules.names), self.random.randint(1, 2))
        values = ", ".join(f"{rules.names[column]} = {self.value(rules, column)}" for column in columns)
        return f"UPDATE {rules.table} SET {values} {row}"

    def write_rows(self) -> None:
        self.change("\n".join(f"BEGIN; {' '.join(self.statement() for _ in range(8))} COMMIT;" for _ in range(10)))

    def rename_column(self) -> None:
        for rules in self.rules:
            column = self.random.choice(list(rules.names))
            name = f"{column}_{self.fresh()}"
            self.change(f"ALTER TABLE {rules.table} RENAME COLUMN {rules.names[column]} TO {name}")
            rules.names[column] = name

    def rename_table(self) -> None:
        for rules in self.orders, self.customers:
            name = f"table_{self.fresh()}"
            self.change(f"ALTER TABLE {rules.table} RENAME TO {name}")
            rules.table = name

    def add_column(self) -> None:
        for rules in self.orders, self.customers:
            name = f"added_{self.fresh()}"
            self.change(f"ALTER TABLE {rules.table} ADD {name} varchar(40) DEFAULT 'default'")
            rules.names[name] = name

    def retype(self) -> None:
        clause = "ALTER {} TYPE decimal(12, 2)" if self.is_postgres else "MODIFY {} decimal(12, 2)"
        self.change(f"ALTER TABLE {self.orders.table} {clause.format(self.orders.names['total'])}")

    def truncate(self) -> None:
        self.change(f"TRUNCATE {self.orders.table}")

    def edit_condition(self) -> None:
        self.orders.where = self.random.choice([it for it in [*CONDITIONS, ""] if it != self.orders.where])
        self.edit()

    def edit_list(self) -> None:
        for columns in ["region", "card"], ["region"]:
            self.customers.listed = ["id", "email", "phone", *columns]
            self.edit()
            self.write_rows()

    def edit_mask(self) -> None:
        self.customers.masks["phone"] = self.random.choice(["hash", "555"])
        self.edit()

    def edit_key(self) -> None:
        self.key = f"another key, number {self.fresh()}"
        self.edit()

    def edit_names(self) -> None:
        self.orders.renames["total"] = f"amount_{self.fresh()}"
        self.tokens.copy = f"copy_{self.fresh()}"
        self.orders.copy = "" if self.orders.copy else "eu_orders"
        self.edit()
