"""A grant on a pipeline lets a team see, pause, verify and export it, and nothing else."""

# suite: full

import json
from concurrent.futures import ThreadPoolExecutor

from testing.e2e.pipelines.shop import PASSWORD, ShopTest

OWN = "/highwater/v1"
USERS = {
    "admin": ["--role", "admin"],
    "team": ["--grant", "alter pipeline shop"],
    "guest": ["--grant", "describe pipeline shop"],
}
LISTS = [
    *(f"{OWN}/{it}" for it in ("pipelines", "overview", "streams", "topics")),
    *("/connectors?expand=info", "/services/v2/stream", "/console/", "/console/pipelines/shop"),
]
OPERATIONS = [
    f"POST {OWN}/pipelines/shop/pause",
    f"GET {OWN}/pipelines/shop/file",
    f"POST {OWN}/connectors/shop-copy/verify",
    "PUT /connectors/shop-copy/pause",
]
CLOSED = [
    *(it.replace("shop", "shop-payroll") for it in OPERATIONS),
    *(f"POST {OWN}/pipelines/{it}" for it in ("apply", "shop/delete", "shop/edit", "shop/recover")),
    f"POST {OWN}/pipelines/shop/acknowledge",
    *(f"POST {OWN}/connectors/shop-copy/{it}" for it in ("repair", "rebuild", "offsets/apply")),
    *(f"GET {OWN}/connectors/shop-hook/{it}" for it in ("dead-letters", "tasks/0/attempts")),
    *(f"GET {OWN}/{it}" for it in ("topics/shop/records", "doctor", "pipelines/shop-payroll/status")),
    f"POST {OWN}/connectors/shop/offsets/plan",
    "PATCH /connectors/shop/config",
    "DELETE /services/v2/stream/shop-feed",
]


class Teams(ShopTest):
    def log_in(self, user):
        self.token = self.folder / f"{user}.token"
        self.server.headers["Authorization"] = f"Bearer {self.token.read_text().strip()}"

    def command(self, *arguments, code=0):
        return self.highwater(*arguments, "--token-file", self.token, code=code)

    def assert_denied(self, *requests):
        for request in requests:
            self.assertEqual(self.server.request(*request.split()).status, 403, request)

    def start_pipelines(self):
        users = self.folder / "users.toml"
        for name, rights in USERS.items():
            self.highwater("user", "add", name, "--users-file", users, "--no-password", *rights)
            self.highwater("user", "token", name, "--users-file", users, "--label", "t", "--to-file", f"{name}.token")
        self.log_in("admin")
        self.serve(f'access.users_file = "{users}"')

        # Its name looks like that of a destination of the team's pipeline.
        other = {"name": "shop-payroll", "source": self.login("shop") | {"tables": ["salaries"]}}
        self.file.write_text(json.dumps(other | {"destinations": {"copy": self.login("other")}}))
        self.command("pipeline", "apply", self.file.rename(self.folder / "other.yaml"))

        destinations = {"copy": {"url": self.url("copy"), "password": PASSWORD}}
        self.write(destinations, tables=["orders"])
        self.command("pipeline", "apply", self.file)
        self.log_in("team")
        self.assertEqual(self.server.rest("GET", "/connectors"), ["shop", "shop-copy"])

        self.log_in("admin")
        later = {"hook": {"url": self.receiver.origin + "/private-path", "mode": "events"}, "feed": {"stream": {}}}
        self.write(destinations | later, tables=["orders"])
        self.command("pipeline", "apply", self.file, "--yes")
        self.expect("orders", "1|old order")

    def test_a_team_operates_only_its_pipeline(self):
        self.start_pipelines()
        secrets = f"payroll|private-path|{PASSWORD}"

        for user, denied in ("guest", CLOSED + OPERATIONS), ("team", CLOSED):
            self.log_in(user)
            self.assert_denied(*denied)
            self.assertRegex(self.command("pipeline", "show"), r"(?s)copy +copy.*hook +webhook.*feed +stream")
            self.assertIsNone(self.server.rest("GET", f"{OWN}/overview")["log"])
            for answer in self.command("status"), *map(self.server.text, LISTS):
                self.assertIn("shop", answer)
                self.assertNotRegex(answer, secrets)

        page = self.server.text("/console/pipelines/shop")
        for action in "file", "pause":
            self.assertRegex(page, rf'{action}"')
        for file in self.command("pipeline", "export"), self.server.text("/console/pipelines/shop/file"):
            self.assertIn(f"{self.receiver.origin} [hidden]", file)
            self.assertNotRegex(file, secrets)

        self.assertIn("copy: equal", self.command("pipeline", "verify"))
        self.sql("INSERT INTO orders VALUES (987654321, 'extra')", "copy")
        self.assertIn("1 extra", self.command("pipeline", "verify", "--recheck", "0s", code=1))
        for user in "admin", "team":
            self.log_in(user)
            for method in "GET", "DELETE":
                result = self.server.rest(method, f"{OWN}/connectors/shop-copy/verify")
                self.assertEqual("987654321" in str(result), user == "admin", result)

        paused = json.loads(self.command("pipeline", "pause", "--source", "--output", "json"))
        self.assertEqual(paused["connectors"], ["shop", "shop-copy", "shop-hook"])
        self.command("pipeline", "resume")

        # A sink that also reads another pipeline's trail belongs to neither.
        self.log_in("admin")
        self.server.rest("PATCH", "/connectors/shop-hook/config", {"topics": "shop,shop-payroll"})
        self.log_in("team")
        self.assert_denied("GET /connectors/shop-hook/status")

    def test_parallel_status_requests_all_succeed(self):
        self.serve()
        self.write({"feed": {"stream": {}}})
        self.apply()

        paths = [f"{OWN}/pipelines", f"{OWN}/pipelines/shop/status", "/console/pipelines/shop"] * 60
        with ThreadPoolExecutor(60) as pool:
            self.assertEqual(set(pool.map(lambda path: self.server.request("GET", path).status, paths)), {200})
