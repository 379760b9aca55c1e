"""A web service: answers GET /ID with a payment's amount. Run it with `gunicorn --workers 2 web:application`."""

from contextlib import ExitStack
from os import environ
from wsgiref.types import StartResponse, WSGIEnvironment

from highwater_client import LiveTable, Options

# The table stays open until the process ends.
options = Options(environ["SERVER"], "shop", environ["CONSUMER"])
payments = ExitStack().enter_context(LiveTable(options, "public.payments"))


def application(request: WSGIEnvironment, respond: StartResponse) -> list[bytes]:
    if not payments.is_live:
        respond("503 Service Unavailable", [])
        return []
    number = request["PATH_INFO"].removeprefix("/")
    payment = payments.get(int(number)) if number.isdecimal() else None
    respond("200 OK" if payment else "404 Not Found", [])
    return [f"{payment['amount']}\n".encode()] if payment else []
