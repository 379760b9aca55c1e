"""Each way to log in to S3 and to a catalog, and the operator's allow-lists. The gateway plays the token servers."""

# suite: part=iceberg/production full

import hmac
import json
import re
import urllib.parse
from hashlib import sha256

from testing.e2e.iceberg.production import S3_KEYS, BucketTest, CatalogTest, reference, root, seaweed
from testing.support.iceberg_servers.gateway import Reply, json_reply
from testing.support.iceberg_servers.seaweed import BUCKET, KEY_ID, REGION, SECRET_KEY


class Bucket(BucketTest):
    def test_missing_keys_a_wrong_key_and_a_missing_bucket_are_named(self):
        self.secrets = {}
        self.assertIn("iceberg.s3.access.key.id", self.replicate(code=None))
        self.assertEqual(self.gateway.requests, [])
        self.secrets = S3_KEYS | {"AWS_SECRET_ACCESS_KEY": "mistyped-key"}
        self.assertIn("SignatureDoesNotMatch", self.replicate(code=None))
        self.secrets, self.url = S3_KEYS, self.url.replace(f"//{BUCKET}/", "//missing/")
        self.assertIn("NoSuchBucket", self.replicate(code=None))

    def test_a_session_token_is_sent_and_never_printed(self):
        self.secrets["AWS_SESSION_TOKEN"] = "temporary-token"
        self.gateway.rule = lambda request: Reply(403, f"<Code>InvalidToken</Code>{request.headers}".encode())
        self.assertIn("InvalidToken", self.replicate(code=None))
        self.assertEqual(self.gateway.requests[0].headers["x-amz-security-token"], "temporary-token")

    def test_a_configured_metadata_service_supplies_the_keys(self):
        keys = {"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET_KEY, "Token": "", "Expiration": "2999-01-01T00:00:00Z"}
        service = {
            "/latest/api/token": Reply(200, b"session"),
            "/latest/meta-data/iam/security-credentials/": Reply(200, b"role"),
            "/latest/meta-data/iam/security-credentials/role": json_reply(200, keys),
        }
        self.gateway.rule = lambda request: service.get(request.path) or request.forward()
        self.url += f"&metadata-endpoint={self.gateway.url}"
        self.replicate()
        self.assert_mirrored()
        self.assertLessEqual(set(service), {request.path for request in self.gateway.requests})

    def test_an_endpoint_that_is_not_allowed_is_not_contacted(self):
        other = self.open_gateway(seaweed().url)
        self.gateway.rule = lambda request: Reply(307, headers={"location": other.url + request.path})
        self.assertIn("307", self.replicate(code=None))
        self.url = self.url.replace(self.gateway.url, other.url)
        self.assertIn("worker.allowed_urls", self.replicate(code=None))
        self.assertEqual(other.requests, [])


class PrivateAuthority(BucketTest):
    def prepare_target(self):
        super().prepare_target()
        self.certificate = self.gateway.require_tls(root() / "allowed")
        self.url, self.allowed_urls = self.url.replace("http:", "https:"), [self.gateway.url]

    def test_a_certificate_is_trusted_only_if_it_is_configured(self):
        self.assertIn("certificate", self.replicate(code=None))
        self.assertEqual(self.gateway.requests, [])
        self.replicate(f"--sink-set=iceberg.tls.ca=${{file:{self.certificate}}}")
        self.assert_mirrored()


class Catalog(CatalogTest):
    token = "valid-token"

    def check_token(self, request):
        given = request.headers.get("authorization")
        if given == f"Bearer {self.token}":
            return request.forward()
        return json_reply(401, {"error": {"message": f"{given} is not valid"}})

    def test_a_token_from_the_environment_or_a_file(self):
        self.gateway.rule = self.check_token
        self.secrets = {"ICEBERG_TOKEN": "mistyped-token"}
        self.assertIn("401", self.replicate(code=None))
        self.secrets = {"ICEBERG_TOKEN": self.token}
        self.replicate()
        self.token, file = "rotated-token", root() / "allowed/token"
        file.write_text(f"{self.token}\n")
        self.change()
        error = self.assert_stops("ICEBERG_REJECTED", "401")
        self.cli(["connector", "patch", self.sink, f"iceberg.catalog.token=${{file:{file}}}"])
        self.follow_remedy(error)

    def test_an_oauth2_token_is_replaced_when_it_is_revoked(self):
        grant = {"grant_type": "client_credentials", "client_id": "sink", "client_secret": "a&b=c+d", "scope": "all"}

        def rule(request):
            if request.path != "/v1/oauth/tokens":
                return self.check_token(request)
            if dict(urllib.parse.parse_qsl(request.body.decode())) != grant:
                return json_reply(401, {"error": "invalid_client", "error_description": request.body.decode()})
            return json_reply(200, {"access_token": self.token, "token_type": "bearer", "expires_in": 3600})

        self.gateway.rule = rule
        self.url += "?scope=all"
        self.secrets = {"ICEBERG_CREDENTIAL": "sink:mistyped-secret"}
        self.assertIn("invalid_client", self.replicate(code=None))
        self.secrets = {"ICEBERG_CREDENTIAL": "sink:a&b=c+d"}
        self.replicate()
        self.gateway.requests.clear()
        self.token = "second-token"
        self.change()
        self.assert_mirrored()
        self.assertEqual([request.path for request in self.gateway.requests].count("/v1/oauth/tokens"), 1)

    def test_a_catalog_cannot_send_the_sink_to_another_server(self):
        self.replicate()
        other = self.open_gateway(reference().url)
        config = json_reply(200, {"defaults": {}, "overrides": {"uri": other.url}})
        self.gateway.rule = lambda request: config if request.path == "/v1/config" else request.forward()
        self.server.run(["connector", "restart", self.sink])
        self.assert_stops("ICEBERG_REJECTED", "worker.allowed_urls")
        self.assertEqual(other.requests, [])

    def test_a_catalog_cannot_send_the_sink_to_another_folder(self):
        self.replicate("--sink-set=iceberg.failure.scope=task")
        outside = root() / "outside"

        def rule(request):
            if request.method == "POST" and request.path.endswith("/tables"):
                request.body = json.dumps(json.loads(request.body) | {"location": str(outside)}).encode()
                del request.headers["content-length"]
            return request.forward()

        self.gateway.rule = rule
        self.sql("CREATE TABLE added (id int PRIMARY KEY); INSERT INTO added VALUES (1)")
        self.replicate(code=None)
        self.assert_stops("ICEBERG_REJECTED", "worker.allowed_paths")
        self.assertEqual([path for path in outside.rglob("*") if path.suffix in (".avro", ".parquet")], [])


def has_valid_signature(request, service):
    """Computes SigV4 for a request whose path has no escapes, and whose query has at most one parameter."""
    given = dict(re.findall(r"(\w+)=([^, ]+)", request.headers["authorization"]))
    path, _, query = request.path.partition("?")
    names, time = given["SignedHeaders"], request.headers["x-amz-date"]
    headers = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
    canonical = "\n".join([request.method, path, query, headers, names, sha256(request.body).hexdigest()])
    scope = [time[:8], REGION, service, "aws4_request"]
    text = "\n".join(["AWS4-HMAC-SHA256", time, "/".join(scope), sha256(canonical.encode()).hexdigest()])
    key = f"AWS4{SECRET_KEY}".encode()
    for part in [*scope, text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return given["Signature"] == key.hex()


class SignedCatalog(CatalogTest):
    """The gateway checks signatures, requires a prefix, and places the tables in S3."""

    def prepare_target(self):
        super().prepare_target()
        self.gateway.rule = self.serve
        self.allowed_urls.append(f"{seaweed().url}/{BUCKET}")
        self.url += f"?warehouse=a:b&prefix=team&sigv4=glue&endpoint={seaweed().url}"
        self.properties |= seaweed().reader_properties()

    def serve(self, request):
        if not has_valid_signature(request, "glue"):
            return json_reply(403, {"message": "wrong signature"})
        if not request.path.startswith(("/v1/config?warehouse=a%3Ab", "/v1/team/")):
            return Reply(400)
        request.path = request.path.replace("/team/", "/")
        reply = request.forward()
        return Reply(reply.status, reply.body.replace(b'"location":"file://', f'"location":"s3://{BUCKET}'.encode()))

    def test_requests_are_signed(self):
        self.secrets = S3_KEYS | {"AWS_SECRET_ACCESS_KEY": "mistyped-key"}
        self.assertIn("wrong signature", self.replicate(code=None))
        self.secrets = S3_KEYS
        self.replicate()
        self.change()
        self.assert_mirrored()
        self.assertEqual(list((reference().warehouse / self.name).rglob("*.parquet")), [])
