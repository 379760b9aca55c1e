"""Templates, hashes that keep a value's shape, and masks of JSON fields."""

# suite: full

import hmac
import json
from typing import Any

from testing.e2e.pipelines.tail import events_until
from testing.e2e.shaped_copies.copies import ShapedCopies
from testing.support import iceberg_readers
from testing.support.waiting import wait_until

TABLE = """
    CREATE TABLE users (id int PRIMARY KEY, email varchar(80) NOT NULL UNIQUE, code char(2) NOT NULL UNIQUE,
        phone varchar(20), profile {json}, CONSTRAINT mail CHECK (email LIKE '%@%.%'),
        CONSTRAINT dialled CHECK (phone LIKE '+49 %' OR id < 0))"""

MASKS: dict[str, Any] = {
    "users.email": {"template": "{hash}@example.com"},
    "users.code": {"hash": "shape"},
    "users.phone": {"hash": "shape", "keep_first": 3},
    "users.profile": {"fields": {"phone": None, "addresses.street": "hash"}},
}

PROFILE = {"phone": "SECRET", "addresses": [{"street": "SECRET Street", "city": "Köln"}, "SECRET"], "age": 36}


class Masks(ShapedCopies):
    def insert(self, numbers: range) -> None:
        profile = json.dumps(PROFILE, ensure_ascii=False)
        rows = [f"({it}, 'SECRET{it}@shop.de', '{it}', '+49 30 9018{it}', '{profile}')" for it in numbers]
        self.change(f"INSERT INTO users VALUES {', '.join(rows)}")

    def create(self) -> None:
        self.sql("DROP TABLE customers, orders, salaries")
        self.change(TABLE.format(json="jsonb" if self.is_postgres else "json"))
        self.insert(range(10, 90))
        self.serve()

    def describe(self, masks: dict[str, Any], key: str = "", **others: Any) -> None:
        shape = {"mask": masks, "mask_key": key or self.key}
        copy = self.login("copy") | {"schema": "full"}
        source = self.url("shop")
        if self.maria:
            server = f"mysql://app@127.0.0.1:{self.maria.port}"
            copy["url"] = f"{server}/copy"
            source = f"{server}/shop"
        self.write({name: it | shape for name, it in ({"staging": copy} | others).items()}, url=source)

    def in_copy(self, statement: str) -> str:
        return self.maria.run(statement, "copy") if self.maria else self.sql(statement, "copy")

    def hashed(self, text: str) -> str:
        return hmac.new(self.key.encode(), text.encode(), "sha256").hexdigest()[:32]

    def plans_and_copies(self) -> None:
        self.create()
        for mask, cause in [
            ({"users.email": "hash"}, "fails the check constraint mail"),
            ({"users.phone": {"hash": "shape"}}, "fails the check constraint dialled"),
            ({"users.email": {"template": "{hash:8}@example.com"}}, "breaks the unique"),
            ({"users.phone": {"template": "+49 {hash}"}}, "{hash:16} would fit"),
        ]:
            self.describe(mask)
            self.assertIn(cause, " ".join(self.apply(code=3).split()))

        self.describe(MASKS | {"users.profile": {"fields": {"phnoe": "{hash}"}}})
        planned = self.server.run(["pipeline", "plan", str(self.file), "--preview"])
        for text in "has the path phnoe", "is a constant", self.hashed("SECRET10@shop.de"):
            self.assertIn(text, " ".join((planned.stdout + planned.stderr).split()))

        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": 1000}}
        self.describe(MASKS, lake=lake)
        self.apply("--yes")
        self.highwater("pipeline", "verify", "shop")
        self.insert(range(90, 100))
        self.highwater("pipeline", "verify", "shop")

        well_formed = "SELECT count(DISTINCT code) FROM users WHERE phone LIKE '+49 __ ______'"
        self.assertEqual(self.in_copy(well_formed).strip(), "90")
        self.assertEqual(self.in_copy("SELECT count(*) FROM users WHERE phone LIKE '+49 30 9018%'").strip(), "0")
        address = {"street": self.hashed("SECRET Street"), "city": "Köln"}
        expected = {"phone": None, "addresses": [address, None], "age": 36}
        for number in 10, 99:
            self.assertEqual(json.loads(self.in_copy(f"SELECT profile FROM users WHERE id = {number}")), expected)
            email = self.in_copy(f"SELECT email FROM users WHERE id = {number}").strip()
            self.assertEqual(email, self.hashed(f"SECRET{number}@shop.de") + "@example.com")
        in_lake = iceberg_readers.rows(self.folder / "lake" / self.schema / "users")
        self.assertEqual([json.loads(row["profile"]) for row in in_lake], [expected] * 90)

        self.in_copy("UPDATE users SET profile = '{}' WHERE id = 10")
        self.highwater("pipeline", "verify", "shop", "--recheck", "1s", code=1)
        self.highwater("pipeline", "repair", "shop", "--destination", "staging", "--yes")
        self.highwater("pipeline", "verify", "shop")
        self.assertIn("{hash: shape, keep_first: 3}", self.highwater("pipeline", "export", "shop"))

    def test_masks_of_a_postgres_source(self):
        self.plans_and_copies()

    def test_masks_of_a_mariadb_source(self):
        self.start_maria(is_source=True)
        self.plans_and_copies()

    def test_a_webhook_and_a_stream_get_the_same_values(self):
        self.create()
        key_file = self.folder / "lake" / "key"
        key_file.write_text(self.key)
        hook = {"url": self.receiver.origin, "mode": "events"}
        self.describe(MASKS, f"${{file:{key_file}}}", hook=hook, app={"stream": {}})
        self.apply("--yes")
        self.insert(range(99, 100))

        email = self.hashed("SECRET99@shop.de") + "@example.com"
        wait_until("the webhook has the row", lambda: email in json.dumps(self.receiver.accepted()))
        for sent in json.dumps(self.receiver.accepted()), events_until(self.server, "shop-app", email):
            self.assertIn(self.hashed("SECRET Street"), sent)
            self.assertNotRegex(sent, "SECRET|30 9018")

    def test_a_domain_is_checked_and_a_users_function_is_not_run(self):
        self.create()
        self.sql(
            """CREATE DOMAIN address AS text CHECK (VALUE LIKE '%@%');
            CREATE FUNCTION accepts(text) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT true';
            CREATE TABLE guests (id int PRIMARY KEY, email address, note text CHECK (accepts(note)))"""
        )
        for mask, cause in [
            ({"guests.email": {"template": "guest-{hash}"}}, "fails the check constraint address_check"),
            ({"guests.note": "hash"}, "which the plan cannot evaluate"),
        ]:
            self.describe(mask)
            self.assertIn(cause, " ".join(self.apply(code=3).split()))

    def test_the_plan_names_the_checks_and_domains_that_the_copy_lacks(self):
        self.create()
        self.sql(
            """CREATE DOMAIN address AS text CHECK (VALUE LIKE '%@%');
            CREATE TABLE guests (id int PRIMARY KEY, email address, host address,
                CONSTRAINT corp CHECK (email NOT LIKE '%@corp.test'))"""
        )
        self.describe({"users.email": MASKS["users.email"], "guests.email": MASKS["users.email"]})
        planned = self.highwater("pipeline", "plan", self.file)
        self.assertIn("hidden value: check constraint corp of public.guests, domain public.guests.email.", planned)

    def test_a_new_mask_or_key_permutes_full_unique_columns(self):
        self.create()
        self.insert(range(90, 100))
        self.change(
            """CREATE TABLE cards (number char(2) PRIMARY KEY, serial int UNIQUE,
                owner char(2) REFERENCES users (code));
            INSERT INTO cards SELECT code, id, code FROM users"""
        )
        with_cards = MASKS | {"cards.number": {"hash": "shape"}, "cards.owner": {"hash": "shape"}}
        first = {"users.email": MASKS["users.email"]}

        codes = set()
        for masks, key in (first, self.key), (with_cards, self.key), (with_cards, "the second key of this test"):
            self.describe(masks, key)
            self.apply("--yes")
            self.highwater("pipeline", "verify", "shop")
            joined = "SELECT number FROM cards JOIN users ON owner = code AND serial = id ORDER BY id"
            codes.add(tuple(self.in_copy(joined).split()))
        self.assertEqual([len(it) for it in codes], [90] * 3)
