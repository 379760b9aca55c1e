"""Everyday conditions on one table, in the spellings of PostgreSQL and of MariaDB.

A line that starts with `P` is SQL only in PostgreSQL, and one with `M` only in MariaDB. The letters
after `-` name the databases whose pipelines reject it.
"""

from dataclasses import dataclass

COLUMNS = """id int PRIMARY KEY, tenant int, active boolean, email varchar(40), country char(3), status {status},
    total decimal(9,2), day date, created {moment}, profile {json}, tags {array}, backup int"""

POSTGRES_TYPES = {"status": "state", "moment": "timestamp", "json": "jsonb", "array": "text[]"}
MARIADB_TYPES = {"status": "enum('new','paid','void')", "moment": "datetime", "json": "json", "array": "text"}

ROWS = """
    (1, 7, true, 'ann@example.com', 'DE', 'new', 10, '2026-01-01', '2026-01-01 00:00:00',
        '{"plan": "pro", "seats": 5, "beta": true, "address": {"city": "Bonn"}, "roles": ["admin"]}', '{vip,eu}', 1),
    (2, 8, false, 'Bob@Example.COM', 'US', 'paid', 99.5, '2026-06-30', '2026-06-30 23:59:59',
        '{"plan": "free", "seats": 1, "beta": false, "address": null, "roles": []}', '{}', NULL),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 7),
    (-4, -7, true, 'test_1@corp.test', 'DEU', 'void', -0.5, '2025-12-31', '2025-12-31 12:00:00',
        '{"plan": null}', '{NULL,eu}', NULL),
    (-5, 0, false, 'test21@corp.test', '', 'paid', 100, '2027-01-01', '2027-01-01 08:00:00', '[]', '{"a b",vip}', 0),
    (10, 7, true, '100%', 'FR', 'new', 0, '2026-12-31', '2026-12-31 10:00:00', '{}', '{test}', NULL)"""

LINES = r"""
PM      tenant = 7
PM      7 = tenant
PM      tenant <> 7
PM      tenant != 7 or tenant is null
PM      tenant in (7, 8)
PM      tenant not in (7, 8)
P       tenant = any (array[7, 8])
P       tenant <> all ('{7,8}')
PM      total >= 10 and total < 100
PM      not (tenant = 7 or total < 10)
PM      ((tenant = 7) AND (total > 0))
PM      1 = 1 and tenant = 7
PM      email is null
PM      email is not null
P       email notnull
PM      email <> ''
PM      status = 'paid'
PM      status in ('new', 'paid')
PM      country = 'DE'
PM      active
PM      not active
PM      active = true
PM      active is true
PM      active is not true
PM      active is false
PM      active is not false
PM      active is unknown
PM      active and tenant = 7
PM      (total > 10) is not true
M       tenant
M       active = 1
PM      total between 10 and 99.5
PM      total not between 10 and 99.5
PM      id between -4 and 2 and active
PM      day between '2026-01-01' and '2026-12-31'
PM      created between '2026-01-01' and '2026-06-30 23:59:59'
P       tenant is distinct from 7
P       tenant is not distinct from 7
P       status is distinct from 'void'
P       tenant is distinct from null
M       tenant <=> 7
M       not tenant <=> 7
PM      day >= date '2026-01-01'
PM      created < timestamp '2026-06-30 12:00:00'
PM      created >= cast('2026-01-01' as date)
P       created >= '2026-01-01'::date
P       created > '2026-01-01 00:00:00'::timestamp without time zone
P       tenant = '7'::int
P       total > (0)::numeric
P       status = 'paid'::state
P       status::text like 'p%'
P       (email)::text = 'ann@example.com'::text
M       tenant = cast('7' as signed)
PM      id % 2 = 0
PM      id % 2 <> 0
PM      id % 2 = 1
PM      (id % 10) < 3
PM      mod(id, 3) in (0, -1)
PM      total % 10 = 0
M       id mod 2 = 0
PM -M   email like '%@example.com'
PM -M   email not like '%@corp.test'
PM -M   email like 'test\_%'
PM -M   email like 'test!_%' escape '!'
PM -M   country like 'DE%'
PM -M   email like '%@%'
PM -M   email like '100\%'
PM      email like '____'
M       email like binary '%@example.com'
M       email not like binary 'Bob%'
M       lower(email) like binary '%@example.com'
M       lower(country) like binary 'de'
M       coalesce(email, '') like binary ''
M  -M   email between 'a' and 'c'
M  -M   email <=> 'ann@example.com'
P       email ilike '%@example.com'
P       email not ilike 'TEST%'
PM -M   lower(email) like '%@example.com'
PM -M   lower(email) not like 'test\_%'
PM -M   lower(email) = 'bob@example.com'
PM -M   lower(country) in ('de', 'fr')
PM -M   upper(country) <> 'US'
PM      coalesce(active, false)
PM      not coalesce(active, false)
PM      coalesce(active, true) = true
PM      coalesce(total, 0) >= 0
PM -M   coalesce(email, '') = ''
PM      coalesce(tenant, backup) = 7
PM -M   lower(coalesce(email, '')) not like '%.test'
PM -M   coalesce(status, 'new') = 'new'
PM -M   coalesce(day, '9999-12-31') > '2026-06-30'
M       ifnull(tenant, 0) = 0
P       profile ->> 'plan' = 'pro'
P       profile->>'plan' <> 'free'
P       profile ->> 'plan' is null
P       profile -> 'address' is not null
P       profile -> 'address' ->> 'city' = 'Bonn'
P       profile #>> '{address,city}' ilike 'b%'
P       profile -> 'roles' ->> 0 = 'admin'
P       (profile ->> 'seats')::int > 1
P       (profile ->> 'beta')::boolean
P       coalesce(profile ->> 'plan', 'free') = 'free'
P       profile ? 'plan'
P  -P   profile @> '{"plan": "pro"}'
M  -M   json_value(profile, '$.plan') = 'pro'
M       json_value(profile, '$.plan') like binary 'pro'
M       json_value(profile, '$.plan') is null
M       json_value(profile, '$.address.city') like binary 'Bonn'
M       json_unquote(json_extract(profile, '$.beta')) like binary 'true'
M       json_extract(profile, '$.address') is not null
M  -M   json_extract(profile, '$.plan') = 'pro'
P       'vip' = any (tags)
P       not ('vip' = any (tags))
P       'test' <> all (tags)
P       tags @> array['vip', 'eu']
P       not tags && '{vip,test}'
P       tags[1] = 'vip'
PM -PM  created > now()
PM -PM  day >= current_date
PM -PM  tenant = backup
PM -PM  total * 2 > 100
PM -PM  length(email) > 4
PM -PM  date(created) = '2026-01-01'
PM -PM  tenant in (select 7)
P  -P   email ~ '^test'
M  -M   email regexp '^test'
"""


@dataclass
class Condition:
    text: str
    is_accepted: bool


def conditions(letter: str) -> list[Condition]:
    """Returns the conditions that are SQL in the database with this letter."""
    lines = [line for line in LINES.splitlines() if letter in line[:2]]
    return [Condition(line[8:], letter not in line[2:8]) for line in lines]
