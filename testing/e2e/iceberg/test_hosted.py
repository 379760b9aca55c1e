"""Strict imitations of hosted catalogs and of credential services. None of the real ones was run."""

# suite: part=iceberg/production full

import re
import time
from pathlib import Path

from testing.e2e.iceberg.production import MemoryBucketTest, reference, root
from testing.support.iceberg_servers import profiles
from testing.support.iceberg_servers.gateway import Reply, json_reply
from testing.support.iceberg_servers.memory_bucket import xml
from testing.support.waiting import wait_until


class Catalogs(MemoryBucketTest):
    def prepare_target(self):
        super().prepare_target()
        self.catalog = self.open_gateway(reference().url)
        self.properties["uri"] = reference().url

    def address(self, table):
        return f"{self.name}.{table}"

    def imitate(self, profile, query=""):
        self.service = profiles.Service(profile, self.bucket.serve, self.gateway.url)
        self.catalog.rule, self.gateway.rule = self.service.catalog, self.service.storage
        self.url = f"iceberg:{self.catalog.url}?{query}"
        if profile.vends_in:
            self.secrets = {}
        else:
            self.url += f"&endpoint={self.gateway.url}"

    def check(self, *flags):
        self.replicate("--sink-set=iceberg.snapshot.max.count=2", *flags)
        self.change()
        self.assert_mirrored()
        self.sql("ALTER TABLE items ADD more int DEFAULT 1")
        self.change()
        self.assert_mirrored()
        self.assertNotRegex(Path(self.server.log).read_text(), "vended-|is stopped")

    def test_glue(self):
        self.imitate(profiles.GLUE, f"sigv4=glue&location={profiles.BUCKET_URL}{reference().warehouse}")
        self.sql('CREATE TABLE "Items" ("Id" int PRIMARY KEY); INSERT INTO "Items" VALUES (1)')
        self.check("--sink-set", re.search(r"add --sink-set (\S+)", self.replicate(code=3))[1])
        self.assertEqual(self.rows("items_2"), [{"id": 1}])
        self.cli(["verify", self.source.url(), self.url])

    def test_s3_tables(self):
        self.imitate(profiles.S3_TABLES, "sigv4=s3tables")
        self.check()
        self.change()
        wait_until("erasure is in doubt", lambda: "list or delete" in self.fact("warnings"))

    def test_polaris(self):
        self.imitate(profiles.POLARIS, "headers=Polaris-Realm=shop")
        self.check()

    def test_unity(self):
        self.imitate(profiles.UNITY)
        self.check("--sink-set=iceberg.delete.mode=rewrite")

    def test_r2(self):
        self.imitate(profiles.R2)
        self.check()

    def test_snowflake_with_keys_that_need_renewal_for_every_request(self):
        self.imitate(profiles.SNOWFLAKE)
        self.service.lifetime_ms = 0
        self.check()
        tokens = [request.headers["x-amz-security-token"] for request in self.gateway.requests]
        self.assertEqual(len(tokens), len(set(tokens)))

    def test_lakekeeper_with_keys_that_are_revoked(self):
        self.imitate(profiles.LAKEKEEPER)
        self.check()
        self.service.tokens.clear()
        self.change()
        self.assert_mirrored()

    def test_lakekeeper_with_an_endpoint_that_is_not_allowed(self):
        self.imitate(profiles.LAKEKEEPER)
        other = self.open_gateway("")
        self.service.endpoint = other.url
        self.assertIn("worker.allowed_urls", self.replicate(code=None))
        self.assertEqual(other.requests, [])


class Storage(MemoryBucketTest):
    def log_in(self, query, is_valid, render):
        """The gateway also plays the credential service, at `/login`."""
        (root() / "allowed/identity").write_text("own-identity")
        keys = {"AccessKeyId": "granted", "SecretAccessKey": "key", "Expiration": "2999-01-01T00:00:00Z"}

        def rule(request):
            if request.path.startswith("/login"):
                return render(keys | {"Token": "t", "SessionToken": "t"}) if is_valid(request) else Reply(403)
            return self.bucket.serve(request) if "=granted/" in request.headers["authorization"] else Reply(403)

        self.gateway.rule = rule
        self.url += query.format(login=f"{self.gateway.url}/login", file=root() / "allowed/identity")
        self.replicate()
        self.assert_mirrored()

    def test_a_web_identity(self):
        def render(keys):
            credentials = xml("Credentials", "".join(xml(*pair) for pair in keys.items()))
            return Reply(200, xml("Response", xml("AssumeRoleWithWebIdentityResult", credentials)).encode())

        self.log_in("&role-arn=r&sts-endpoint={login}&token-file={file}", lambda it: "=own-identity" in it.path, render)

    def test_a_container_with_a_token(self):
        query = "&container-endpoint={login}&token-file={file}"
        self.log_in(query, lambda it: it.headers["authorization"] == "own-identity", lambda keys: json_reply(200, keys))

    def test_a_container_without_a_token(self):
        self.log_in("&container-endpoint={login}", lambda it: it.path == "/login", lambda keys: json_reply(200, keys))

    def test_a_request_is_repeated_only_after_the_requested_pause(self):
        times = []

        def rule(request):
            times.append(time.monotonic())
            return Reply(503, headers={"Retry-After": "2"}) if len(times) == 1 else self.bucket.serve(request)

        self.gateway.rule = rule
        self.replicate()
        self.assertGreaterEqual(times[1] - times[0], 2)
