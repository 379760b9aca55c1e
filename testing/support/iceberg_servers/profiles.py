"""Gateway rules that are as strict as hosted catalogs, by their documents and their users' reports.

None of these services was run. A profile is a proxy for the reference catalog, and places the tables in S3.
"""

import itertools
import json
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from testing.support.iceberg_servers.gateway import Reply, Request, json_reply

BUCKET_URL = "s3://hosted"


@dataclass(frozen=True)
class Profile:
    needs_location: bool = False
    has_plain_names: bool = False
    throttling: Reply | None = None
    lists_and_deletes: bool = True
    headers: dict[str, str] = field(default_factory=dict)
    # The member of a table's description that has its keys. They are then valid only for that table.
    vends_in: str = ""
    # Whether only `/v1/config` names the storage's endpoint.
    has_general_endpoint: bool = False
    has_data_path: bool = False
    has_delete_files: bool = True


GLUE = Profile(
    needs_location=True, has_plain_names=True, throttling=Reply(400, b"{}", {"x-amzn-ErrorType": "ThrottlingException"})
)
S3_TABLES = Profile(has_plain_names=True, lists_and_deletes=False)
POLARIS = Profile(headers={"polaris-realm": "shop"}, vends_in="storage-credentials")
LAKEKEEPER = SNOWFLAKE = Profile(vends_in="storage-credentials")
UNITY = Profile(vends_in="config", has_data_path=True, has_delete_files=False)
R2 = Profile(vends_in="config", has_general_endpoint=True, throttling=Reply(429, b"", {"Retry-After": "1"}))


class Service:
    """`catalog` and `storage` are the rules of two gateways."""

    def __init__(self, profile: Profile, bucket: Callable[[Request], Reply], endpoint: str) -> None:
        self.profile, self.bucket, self.endpoint = profile, bucket, endpoint
        self.numbers = itertools.count(1)
        # The folder of each valid session token.
        self.tokens: dict[str, str] = {}
        self.lifetime_ms = 3_600_000

    def objection(self, request: Request) -> str:
        profile = self.profile
        if not profile.headers.items() <= request.headers.items():
            return "a header is missing"
        if "x-iceberg-access-delegation" in request.headers and not profile.vends_in:
            return "credentials are not vended"
        if re.search(rb'"added-delete-files":"[1-9]', request.body) and not profile.has_delete_files:
            return "delete files are not supported"
        if request.method == "DELETE" and not profile.lists_and_deletes and "purgeRequested=true" not in request.path:
            return "a drop must purge"
        if request.method == "POST" and request.path.endswith("/tables"):
            table = json.loads(request.body)
            if profile.needs_location and not table.get("location", "").startswith("s3://"):
                return "the location is missing"
            is_lower = all(column["name"].islower() for column in table["schema"]["fields"])
            if profile.has_plain_names and not (is_lower and re.fullmatch("[a-z0-9][a-z0-9_]*", table["name"])):
                return "a name is not valid"
        return ""

    def catalog(self, request: Request) -> Reply:
        number = next(self.numbers)
        if self.profile.throttling and number % 11 == 0:
            return self.profile.throttling
        if objection := self.objection(request):
            return json_reply(400, {"error": {"message": objection}})
        # The reference catalog keeps its own files on the disk.
        request.body = request.body.replace(f'"location":"{BUCKET_URL}'.encode(), b'"location":"file://')
        request.headers.pop("content-length", None)
        reply = request.forward()
        body = json.loads(reply.body.replace(b'"location":"file://', f'"location":"{BUCKET_URL}'.encode()) or "{}")
        if "/v1/config" in request.path and self.profile.has_general_endpoint:
            body["defaults"]["s3.endpoint"] = self.endpoint
        if table := body.get("metadata"):
            if self.profile.has_data_path:
                table["properties"]["write.data.path"] = table["location"] + "/managed"
            if request.method == "GET" and "x-iceberg-access-delegation" in request.headers:
                body |= self.credentials(table["location"], f"vended-{number}")
        return json_reply(reply.status, body)

    def credentials(self, location: str, token: str) -> dict[str, Any]:
        self.tokens[token] = location.removeprefix(f"{BUCKET_URL}/") + "/"
        keys = {"s3.access-key-id": "lent", "s3.secret-access-key": "vended-key", "s3.session-token": token}
        config = {} if self.profile.has_general_endpoint else {"s3.endpoint": self.endpoint}
        if self.profile.vends_in == "config":
            return {"config": config | keys}
        keys["s3.session-token-expires-at-ms"] = str(int(time.time() * 1000) + self.lifetime_ms)
        return {"config": config, "storage-credentials": [{"prefix": BUCKET_URL, "config": keys}]}

    def storage(self, request: Request) -> Reply:
        profile, path = self.profile, request.path.replace("%2F", "/")
        folder = self.tokens.get(request.headers.get("x-amz-security-token", ""))
        if profile.vends_in and not folder:
            return Reply(400, b"<Code>InvalidToken</Code>")
        denials = [
            profile.vends_in and not (folder and folder in path),
            profile.has_data_path and "/data/" in path,
            not profile.lists_and_deletes and (request.method == "DELETE" or "list-type" in path),
        ]
        return Reply(403, b"<Code>AccessDenied</Code>") if any(denials) else self.bucket(request)
