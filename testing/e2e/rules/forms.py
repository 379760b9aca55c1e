"""Draws conditions that compute a value from a column, or that test it other than with one operator."""

import random
from collections.abc import Iterator
from typing import Any

from testing.e2e.rules import samples

# In a form, C is the column, X and Y are operands, P is a pattern, D is a divisor, and T is a type.
COMMON = [
    "{C} BETWEEN {X} AND {Y}",
    "{C} NOT BETWEEN {X} AND {Y}",
    "({C} = {X}) IS NOT TRUE",
    "({C} < {X}) IS UNKNOWN",
    "{X} >= {C}",
    "coalesce({C}, {X}) = {Y}",
    "coalesce({C}, {X}) <= {Y}",
    "{C} = CAST({X} AS {T})",
    "{C} > CAST({X} AS {T})",
]
NUMBERS = ["{C}", "{C} IS FALSE", "{C} % {D} = 0", "mod({C}, {D}) < 0", "{C} % {D} >= {X}"]
TEXTS = ["{C} LIKE {P}", "lower({C}) LIKE {P}", "lower({C}) = {X}", "upper({C}) IN ({X}, {Y})"]

POSTGRES = [*COMMON, "{C} IS DISTINCT FROM {X}", "{C} = ANY (ARRAY[{X}, {Y}])"]
POSTGRES_TEXTS = [*TEXTS, "{C} ILIKE {P}", "{C}::text = {X}"]
POSTGRES_JSON = [
    "{C} ->> 'a' = '1'",
    "{C} ->> 'a' LIKE '%1%'",
    "{C} -> 'a' IS NULL",
    "{C} ->> 0 = '1'",
    "{C} ->> -1 IS NULL",
    "{C} #>> '{{a,b}}' = 'x'",
    "{C} ? 'a'",
]
POSTGRES_ARRAYS = ["1 = ANY ({C})", "3 <> ALL ({C})", "{C}[1] = 1", "{C} @> '{{1,2}}'", "{C} && ARRAY[2, 3]"]
# With `int`, the server would reject a large operand, and give no answer to compare.
POSTGRES_TYPES = ["text", "int8", "numeric", "float8", "boolean", "date", "time", "timestamp", "timestamptz", "uuid"]

MYSQL = [*COMMON, "{C} <=> {X}"]
MYSQL_TEXTS = ["{C} LIKE BINARY {P}"]
MYSQL_JSON = [
    "json_value({C}, '$.a') IS NULL",
    "json_value({C}, '$.a.b') = 'x'",
    "json_extract({C}, '$.a') IS NULL",
    "json_unquote(json_extract({C}, '$.a')) IN ('1', 'null', 'true')",
]
MYSQL_TYPES = ["signed", "decimal", "double", "date", "time", "datetime"]

PATTERNS = ["a%", "A%", "%n", "_nn", "%n_", "ann", "%", "", "_", "% ", "%n%n%", r"a\%", "0_7"]
DIVISORS = [1, 2, -2, 7, -1, 0, 2**62]


def forms_of(kind: str, is_text: bool, is_postgres: bool) -> list[str]:
    if kind.startswith("json"):
        return POSTGRES_JSON if is_postgres else MYSQL_JSON
    if kind.endswith("[]"):
        return POSTGRES_ARRAYS
    if not is_text:
        return NUMBERS + (POSTGRES if is_postgres else MYSQL)

    # For other collations, a plan warns or rejects, and a stream has no plan.
    if not is_postgres:
        return MYSQL_TEXTS
    if "caseless" in kind:
        return []
    if kind == "citext":
        return ["{C} LIKE {P}", "lower({C}) = {X}"]
    return POSTGRES_TEXTS + (POSTGRES if kind.endswith('"C"') else ["coalesce({C}, {X}) = {Y}", "{C} = {X}::text"])


def draw(chance: random.Random, kinds: samples.Samples, count: int) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yields up to `count` forms for each type, each with its type and the values of its fields but C."""
    is_postgres = kinds is samples.POSTGRES
    for kind, sample in kinds.items():
        forms = forms_of(kind, sample is samples.WORDS, is_postgres)
        pool = sample[0] + sample[1]
        for form in chance.choices(forms, k=count) if forms else []:
            first = chance.choice(pool)
            # SQL converts operands of mixed types in its own way.
            second = chance.choice([it for it in pool if type(it) is type(first)])
            cast = chance.choice(POSTGRES_TYPES if is_postgres else MYSQL_TYPES)
            fields = {"X": first, "Y": second, "P": chance.choice(PATTERNS), "D": chance.choice(DIVISORS)}
            yield kind, form.replace("{T}", cast), fields
