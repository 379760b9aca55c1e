"""A gateway's rule that keeps S3 objects in memory. It checks no signature."""

import threading
from urllib.parse import parse_qsl, unquote

from testing.support.iceberg_servers.gateway import Reply, Request

HEADERS = {"etag": '"1"', "last-modified": "Mon, 01 Jan 2024 00:00:00 GMT"}


def xml(name: str, content: object) -> str:
    return f"<{name}>{content}</{name}>"


class MemoryBucket:
    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.parts: dict[str, list[bytes]] = {}
        self.downloaded = 0
        self.lock = threading.Lock()

    def serve(self, request: Request) -> Reply:
        path, _, text = request.path.partition("?")
        key, query = unquote(path[1:]).partition("/")[2], dict(parse_qsl(text, keep_blank_values=True))
        with self.lock:
            if "list-type" in query:
                return self.listing(query["prefix"])
            if request.method in ("GET", "HEAD"):
                return self.read(key, request)
            if request.method == "DELETE":
                self.objects.pop(key, None)
            elif "uploads" in query:
                self.parts[key] = []
            elif "partNumber" in query:
                self.parts[key].append(request.body)
            elif "if-none-match" in request.headers and key in self.objects:
                return Reply(412)
            else:
                self.objects[key] = b"".join(self.parts.pop(key, [request.body]))
        return Reply(200, xml("Result", xml("UploadId", 1) + xml("ETag", 1)).encode(), HEADERS)

    def listing(self, prefix: str) -> Reply:
        facts = xml("Size", 1) + xml("LastModified", "2024-01-01T00:00:00Z")
        entries = [xml("Contents", xml("Key", key) + facts) for key in self.objects if key.startswith(prefix)]
        return Reply(200, xml("ListBucketResult", "".join(entries)).encode())

    def read(self, key: str, request: Request) -> Reply:
        if key not in self.objects:
            return Reply(404)
        reply, size = Reply(200, self.objects[key], HEADERS), len(self.objects[key])
        if request.method == "HEAD":
            return Reply(200, b"", HEADERS | {"content-length": str(size)})
        if span := request.headers.get("range", "").removeprefix("bytes="):
            first, last = map(int, span.split("-"))
            reply = Reply(206, reply.body[first : last + 1], HEADERS | {"content-range": f"bytes {span}/{size}"})
        self.downloaded += len(reply.body)
        return reply
