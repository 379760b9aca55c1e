"""Checks that a copy with `where`, `columns`, `mask` and `rename` continues from a release, with the same hashes.

The fixture is the data folder of a pipeline with such a file, and a dump of its target.
"""

# suite: part=released/data/shaped full

import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.destinations.copies import SqlCopy, require_no_warnings
from testing.released.harness import HOME, Json, main
from testing.released.pipelines.records import PIPELINES, apply, config, pipeline
from testing.released.pipelines.site import SINK, Site, compare, keep_records, rows_read, temporary_site
from testing.released.sinks import TRAIL

FIXTURE = "shaped.tar.gz"
PERSON = r"""'Zoë@example.com', 'Zoë', 'padded', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '\x00ff',
    '555', 'Oslo', 'word', 7, 'card'"""
TABLES = [
    f"""CREATE TABLE people (id int PRIMARY KEY, email text, short varchar(8), code char(40), token uuid, photo bytea,
        phone text, city text, word text, score int, card text);
    INSERT INTO people VALUES (1, {PERSON})""",
    """CREATE TABLE accounts (login text PRIMARY KEY, number int UNIQUE);
    INSERT INTO accounts VALUES ('ann', 1), ('bob', 2), ('cem', 3)""",
    """CREATE TABLE sales (id int PRIMARY KEY, region text, total int); ALTER TABLE sales REPLICA IDENTITY FULL;
    INSERT INTO sales VALUES (1, 'eu', 10), (2, 'eu', 20), (3, 'us', 30), (4, 'eu', 4), (5, NULL, 50), (6, 'eu', 60)""",
]
HASHED = ["email", "short", "code", "token", "photo"]
MASKS = dict.fromkeys(HASHED, "hash") | {"phone": "null", "city": "Anytown", "word": {"constant": "hash"}, "score": 0}
# The server may read only this folder. With a reference, the pipeline also stores an id of the key.
KEY_FILE = "sockets/mask-key"
RULES: Json = {
    "where": {"sales": "region in ('eu', 'uk') and total >= 10"},
    "columns": {"people": ["id", *MASKS]},
    "mask": {f"people.{column}": mask for column, mask in MASKS.items()} | {"accounts.login": "hash"},
    "mask_key": f"${{file:{HOME}/{KEY_FILE}}}",
    "rename": {"orders": "old_orders", "sales": "eu_sales", "sales.total": "amount"},
}
# The first two statements work only if the key has the recorded hash.
CHANGES = f"""UPDATE accounts SET number = 11 WHERE login = 'ann'; DELETE FROM accounts WHERE login = 'bob';
    INSERT INTO people VALUES (2, {PERSON});
    UPDATE sales SET region = 'us' WHERE id = 1; UPDATE sales SET total = 21 WHERE id = 2;
    UPDATE sales SET region = 'uk' WHERE id = 3; UPDATE sales SET total = 40 WHERE id = 4;
    UPDATE sales SET total = 51 WHERE id = 5; INSERT INTO sales VALUES (7, 'eu', 70), (8, 'eu', 8)"""
SALES = ["2 21", "3 30", "4 40", "6 60", "7 70"]


def shaped_file(rules: Json) -> Json:
    """Returns the pipeline file with these rules."""
    return pipeline(TRAIL, ["people", "accounts", "sales", "orders"], sink=rules)


def write_key(site: Site) -> None:
    """Writes the secret to which the file refers."""
    file = site.server.folder / KEY_FILE
    file.parent.mkdir()
    file.write_text("the key of the fixture")


def people(site: Site) -> list[str]:
    """Returns all columns of the copied people but their ids."""
    return site.target.rows("to_jsonb(people) - 'id'", "people ORDER BY id")


def logins(site: Site) -> list[str]:
    """Returns the hashed keys of the copied accounts, ordered by their numbers."""
    return site.target.rows("login", "accounts ORDER BY number")


def check_equal(site: Site, stage: str) -> Iterator[str]:
    """Requires that `verify` finds no difference, and that the sink has no warning."""
    code, output = site.server.try_cli("pipeline", "verify", TRAIL, "--recheck=0s")
    if code:
        yield f"verify fails {stage}: {output}"
    require_no_warnings(site.server, SINK, stage)


def check_edit(site: Site) -> Iterator[str]:
    """Changes the key and removes the renames. Only the stored state tells that a rule has named the idle orders."""
    earlier = logins(site)
    rules = {key: rule for key, rule in RULES.items() if key != "rename"} | {"mask_key": "another key for hashes"}
    apply(site.server, shaped_file(rules), yes=True)

    yield from check_equal(site, "after an edit")
    yield from compare("keys with the earlier hash", set(), set(earlier) & set(logins(site)))
    tables = site.target.rows("relname", "pg_stat_user_tables WHERE relname NOT LIKE 'highwater%' ORDER BY 1")
    yield from compare("tables after an edit", ["accounts", "orders", "people", "sales"], tables)


def check(release: Path) -> Iterator[str]:
    """Changes the shaped rows during the upgrade, and then edits the file."""
    with temporary_site(TABLES) as site:
        server = site.server
        write_key(site)
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            (person,) = people(site)
            ann, _, cem = logins(site)
            site.source.sql(CHANGES)

        site.catch_up(TRAIL)
        request = {"text": json.dumps(shaped_file(RULES)), "path": f"{HOME}/{TRAIL}.json"}
        plan = server.rest("POST", f"{PIPELINES}/plan", request)
        yield from compare("steps of the unchanged file", [], plan["steps"])

        yield from compare("people", [person, person], people(site))
        yield from compare("keys of the accounts", [cem, ann], logins(site))
        yield from compare("sales", SALES, site.target.rows("id, amount", "eu_sales ORDER BY id"))
        yield from check_equal(site, "after the upgrade")
        yield from compare("rows read again", [], rows_read(server, TRAIL, trail_end))

        yield from check_edit(site)
        server.stop()


def require_state(site: Site) -> None:
    """Fails unless every rule has had its effect, and the sink has stored what it knows about them."""
    (person,) = map(json.loads, people(site))
    original = json.loads(site.source.sql("SELECT to_jsonb(people) FROM people"))
    assert set(person) == set(MASKS) and all(person[column] != original[column] for column in MASKS), person
    assert [len(login) for login in logins(site)] == [32] * 3
    assert site.target.rows("id, amount", "eu_sales ORDER BY id") == ["1 10", "2 20", "6 60"]
    assert config(site.server, SINK)["shape.mask.key.id"]

    copy = SqlCopy(site.target)
    copy.require_stored("people", '"rules":"')
    copy.require_stored("accounts", '"rules":"', '"has_masked_key":true')
    copy.require_stored("sales", '"rules":"')
    copy.require_stored("orders", '"is_renamed":true')


def record(release: Path) -> None:
    """Records the data folder and the dump."""
    with temporary_site(TABLES) as site:
        write_key(site)
        site.start()
        apply(site.server, shaped_file(RULES))
        site.catch_up(TRAIL)
        assert not list(check_equal(site, "in the recording"))
        require_state(site)

        keep_records(site.server)
        site.server.stop()
        site.save(release / FIXTURE)


if __name__ == "__main__":
    main(FIXTURE, check, record)
