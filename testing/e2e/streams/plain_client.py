"""Prints a stream, with nothing encoded and no limit raised: plain_client.py URL PARAMETER DEFAULT LOGIN."""

import asyncio
import json
import os
import ssl
import sys

import requests
import websockets


def told(*names):
    """Values of the environment."""
    return tuple(os.environ[f"ASYNCAPI_WS_{name}"] for name in names)


async def main(url, parameter, default, login):
    """The header for Basic is that of a plain GET before."""
    options, (authority,) = {}, told("CA_CERT")
    if url.startswith("wss"):
        options["ssl"] = ssl.create_default_context(cafile=authority)
        options["ssl"].load_cert_chain(*told("CLIENT_CERT", "CLIENT_KEY"))
    if login == "basic":
        asked = requests.get(f"http{url[2:]}", auth=told("CLIENT_USERNAME", "CLIENT_PASSWORD"), verify=authority, timeout=60)
        options["extra_headers"] = {"Authorization": asked.request.headers["Authorization"]}
    async for message in await websockets.connect(f"{url}?{parameter}={input() or default}", **options):
        print(*json.loads(message), sep="\n")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
