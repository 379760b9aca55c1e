"""A cache: looks up each payment id on standard input, without a query to the database."""

import sys
from os import environ

from highwater_client import LiveTable, Options

with LiveTable(Options(environ["SERVER"], "shop", environ["CONSUMER"]), "public.payments") as payments:
    for line in sys.stdin:
        payment = payments.get(int(line))
        print(payment["amount"] if payment else "not found", flush=True)
