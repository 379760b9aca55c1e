"""Plans the demo's transactions. The same seed gives the same SQL, whatever is killed meanwhile."""

import itertools
import random
from collections.abc import Callable

from testing.demos.replicate.shop import ACCOUNTS, ADDED, FIRST_ENTRIES

# Transactions up to this number run during the snapshot.
DURING_SNAPSHOT = 60
# The triggers exist after this transaction.
AUDITED_AFTER = DURING_SNAPSHOT + 2
COLUMN_ADDED_AT, COLUMNS_WIDENED_AT = 150, 260
LARGE_EVERY, LARGE_ROWS = 100, 2_500
TRUNCATE_EVERY = 70
TEXTS = [
    "",
    " ",
    "plain",
    "O'Brien",
    "back\\slash\\n",
    "tab\tand\nline",
    '"; DROP TABLE orders; --',
    "湯 😀",
    "NULL",
    "\\N",
]
# Equal in a collation that ignores case, accents or trailing spaces.
PAGES = ["/a", "/A", "/ä", "/a "]
NAMES = ["doc", "Doc", "dôc"]


def quote(text: str) -> str:
    """Returns a string literal. MySQL's session has NO_BACKSLASH_ESCAPES."""
    return "'" + text.replace("'", "''") + "'"


class Planner:
    """Tracks the keys that exist, and returns SQL that is valid for them."""

    def __init__(self, seed: str, is_mysql: bool) -> None:
        self.rng = random.Random(f"transactions/{seed}")
        self.is_mysql = is_mysql
        self.ids = itertools.count(FIRST_ENTRIES + 1)
        self.document_numbers = itertools.count()
        self.orders: dict[int, list[int]] = {}
        self.documents: list[str] = []
        self.number = 0

    def next(self) -> str:
        """Returns the next transaction. It may be repeated after a crash, as long as it has not committed."""
        self.number += 1
        steps: dict[Callable[[], list[str]], int] = {
            self.transfer: 5, self.edit_account: 2, self.add_order: 4, self.edit_order: 2, self.remove_order: 2,
            self.add_document: 1, self.edit_document: 3, self.click: 4, self.note: 2, self.savepoint: 1,
        }  # fmt: skip
        chosen = self.rng.choices(list(steps), list(steps.values()), k=self.rng.randint(1, 5))
        before, body = self.definitions(), [statement for step in chosen for statement in step()]
        if self.number % TRUNCATE_EVERY == 0:
            # MySQL would commit the transaction.
            (before if self.is_mysql else body).insert(0, "TRUNCATE scratch")
        if self.number % LARGE_EVERY == 0:
            body += self.large()
        if self.rng.random() < 0.1:
            before += ["BEGIN", *self.unbalanced(), "ROLLBACK"]
        first, last = (f"UPDATE progress SET n = {self.number} WHERE id = {row}" for row in (1, 2))
        label = [f"SET sql_mode = 'STRICT_ALL_TABLES,NO_BACKSLASH_ESCAPES', @n = {self.number}"] * self.is_mysql
        return ";\n".join([*label, *before, "BEGIN", first, *body, last, "COMMIT;"])

    def definitions(self) -> list[str]:
        """Returns the DDL that is due. None of it makes the source read a table again."""
        if self.number == COLUMN_ADDED_AT:
            return [f"ALTER TABLE accounts ADD COLUMN {column} {kind}" for column, kind in ADDED.items()]
        if self.number == COLUMNS_WIDENED_AT:
            change = "MODIFY {} {}" if self.is_mysql else "ALTER {} TYPE {}"
            return [f"ALTER TABLE accounts {change.format('owner', 'varchar(200)')}"]
        return []

    def account(self) -> int:
        """Returns the id of an account."""
        return self.rng.randint(1, ACCOUNTS)

    def text(self) -> str:
        """Returns a literal that needs care, or NULL."""
        return self.rng.choice(["NULL", *map(quote, TEXTS)])

    def credit(self, amount: str) -> str:
        """Returns an update that adds to a balance."""
        return f"UPDATE accounts SET balance = balance + {amount} WHERE id = {self.account()}"

    def transfer(self) -> list[str]:
        """Moves money between two accounts."""
        amount = f"{self.rng.randint(1, 9999) / 100:.2f}"
        return [self.credit(f"-{amount}"), self.credit(amount)]

    def edit_account(self) -> list[str]:
        """Uses the added and the widened column as soon as they exist."""
        owner = f"Owner {next(self.ids)}" + "é" * 150 * (self.number >= COLUMNS_WIDENED_AT)
        seen = f"'{self.rng.randint(1900, 2100)}-02-28 23:59:59.{self.rng.randrange(10**6):06}'"
        added = "".join(f", {column} = {self.text()}" for column in ADDED) * (self.number >= COLUMN_ADDED_AT)
        values = f"owner = '{owner}', active = NOT active, seen = {seen}{added}"
        return [f"UPDATE accounts SET {values} WHERE id = {self.account()}"]

    def add_order(self) -> list[str]:
        """Inserts a parent, then its children."""
        order = next(self.ids)
        self.orders[order] = list(range(1, self.rng.randint(2, 5)))
        doc = self.rng.choice(["NULL", "'null'", """'{"ä": [1, null, "x\\\\y"]}'"""])
        rating = self.rng.choice(["NULL", "1e300", "-0.1", repr(self.rng.random())])
        lines = ", ".join(f"({order}, {line}, {self.text()}, '2024-02-29')" for line in self.orders[order])
        parent = f"INSERT INTO orders VALUES ({order}, {self.account()}, {self.text()}, {doc}, {rating})"
        return [parent, f"INSERT INTO order_lines VALUES {lines}"]

    def edit_order(self) -> list[str]:
        """Changes the key of a child, and may insert another row with the old key."""
        if not self.orders:
            return []
        order = self.rng.choice(list(self.orders))
        lines = self.orders[order]
        lines.append(max(lines) + 1)
        old, statements = lines.pop(0), [f"UPDATE orders SET note = 'edit {next(self.ids)}' WHERE id = {order}"]
        statements.append(f"UPDATE order_lines SET line = {max(lines)} WHERE order_id = {order} AND line = {old}")
        if self.rng.random() < 0.3:
            lines.append(old)
            statements.append(f"INSERT INTO order_lines VALUES ({order}, {old}, 'again', NULL)")
        return statements

    def remove_order(self) -> list[str]:
        """Deletes the children, then their parent."""
        if not self.orders:
            return []
        order = self.rng.choice(list(self.orders))
        del self.orders[order]
        return [f"DELETE FROM order_lines WHERE order_id = {order}", f"DELETE FROM orders WHERE id = {order}"]

    def document_name(self) -> str:
        """Returns a new key, which differs from two others only in case or accent."""
        number, spelling = divmod(next(self.document_numbers), len(NAMES))
        return f"{NAMES[spelling]}-{number}"

    def body(self) -> str:
        """Returns an expression for a text that PostgreSQL stores out of line."""
        return f"repeat(md5('{next(self.ids)}'), 200)"

    def add_document(self) -> list[str]:
        """Inserts a row with large values."""
        self.documents.append(self.document_name())
        digits = self.rng.randbytes(self.rng.choice([0, 8, 3000])).hex()
        scan = f"x'{digits}'" if self.is_mysql else f"'\\x{digits}'"
        return [f"INSERT INTO documents VALUES ('{self.documents[-1]}', 0, {self.body()}, {scan})"]

    def edit_document(self) -> list[str]:
        """Updates a row, or its key, and mostly leaves its large values unchanged."""
        if not self.documents:
            return []
        index, roll = self.rng.randrange(len(self.documents)), self.rng.random()
        name, also = self.documents[index], ""
        if roll < 0.1:
            return [f"DELETE FROM documents WHERE name = '{self.documents.pop(index)}'"]
        if roll < 0.3:
            self.documents[index] = self.document_name()
            also = f", name = '{self.documents[index]}'"
        elif roll < 0.45:
            also = f", body = {self.body()}"
        return [f"UPDATE documents SET revision = revision + 1{also} WHERE name = '{name}'"]

    def click(self) -> list[str]:
        """Inserts identical rows into the table without a key, or changes some of them."""
        page, weight = quote(self.rng.choice(PAGES)), self.rng.choice(["NULL", "0", "1", "2"])
        where = f"page = {page} AND weight {'IS' if weight == 'NULL' else '='} {weight} LIMIT {self.rng.randint(1, 2)}"
        some = where if self.is_mysql else f"ctid IN (SELECT ctid FROM clicks WHERE {where})"
        choices = [
            f"INSERT INTO clicks VALUES ({page}, {weight}), ({page}, {weight})",
            f"UPDATE clicks SET weight = (coalesce(weight, 0) + 1) % 3 WHERE {some}",
            f"DELETE FROM clicks WHERE {some}",
        ]
        return [self.rng.choice(choices)]

    def note(self) -> list[str]:
        """Inserts into the table that is truncated between rounds. The comparator must know each of its rows."""
        if self.number <= AUDITED_AFTER:
            return []
        return [f"INSERT INTO scratch VALUES ({next(self.ids)}, {self.number // TRUNCATE_EVERY})"]

    def unbalanced(self) -> list[str]:
        """Returns changes that would break the total if they were not rolled back."""
        return [self.credit("7"), f"INSERT INTO entries VALUES ({next(self.ids)}, 7)"]

    def savepoint(self) -> list[str]:
        """Rolls back a part of the transaction."""
        return ["SAVEPOINT part", *self.unbalanced(), "ROLLBACK TO SAVEPOINT part"]

    def large(self) -> list[str]:
        """Inserts, updates and deletes many entries in turn. Only the last statement restores the total."""
        turn = self.number // LARGE_EVERY % 3
        if turn == 1:
            insert = f"INSERT INTO entries SELECT -n, 1 FROM witness.numbers WHERE n <= {LARGE_ROWS}"
            return [insert, self.credit(f"-{LARGE_ROWS}")]
        if turn == 2:
            return ["UPDATE entries SET amount = 2 WHERE id < 0", self.credit(f"-{LARGE_ROWS}")]
        return ["DELETE FROM entries WHERE id < 0", self.credit(f"{2 * LARGE_ROWS}")]
