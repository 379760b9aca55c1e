"""Checks the Dockerfile and compose.yaml without Docker.

Their SQL, settings and commands run against a real PostgreSQL and the real binary. Only hosts, ports and folders are
replaced. The image is not built, and nothing here tests Docker's networks, volumes or base images.
"""

# suite: part=docker full

import json
import os
import re
import shutil
import signal
import tomllib
from pathlib import Path

from testing.e2e.packaging.sandbox import BUILT, Sandbox

# Importing sandbox has put this on the path.
from testing.support.packages import python_with, run
from testing.support.paths import REPOSITORY

BINARY = BUILT / "highwater"
DOCKERFILE = (REPOSITORY / "Dockerfile").read_text().replace("\\\n", " ")
EMBEDDED = re.compile(r'include_(?:str|bytes|dir)!\(\s*"([^"]+)"')
TEST_CODE = re.compile(r"#\[cfg\(test\)\]\s*mod \w+ \{.*", re.DOTALL)


def instructions(keyword: str) -> list[str]:
    """Returns the arguments of each instruction of this kind in the Dockerfile."""
    return re.findall(rf"^{keyword} +(.*)$", DOCKERFILE, re.MULTILINE)


def copies() -> list[list[str]]:
    """Returns the sources, followed by the destination, of each COPY from the build context."""
    return [line.split() for line in instructions("COPY") if not line.startswith("--from")]


def services() -> dict:
    """Returns the services of compose.yaml."""
    program = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"
    compose = (REPOSITORY / "compose.yaml").read_text()
    return json.loads(run(python_with(["PyYAML==6.0.5"]), "-c", program, input=compose))["services"]


IMAGE_ENVIRONMENT = dict(line.split("=", 1) for line in instructions("ENV"))
(IMAGE_CONFIG,) = (REPOSITORY / it[0] for it in copies() if it[-1] == IMAGE_ENVIRONMENT["HIGHWATER_CONFIG"])


class Image(Sandbox):
    def test_the_toolchain_is_the_pinned_one(self) -> None:
        channel = tomllib.loads((REPOSITORY / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
        self.assertRegex(instructions("FROM")[0], rf"^rust:{re.escape(channel)}-")

    def test_the_build_context_has_what_is_copied(self) -> None:
        allowed = re.findall(r"^!(.*)$", (REPOSITORY / ".dockerignore").read_text(), re.MULTILINE)
        self.assertCountEqual(allowed, [source for copy in copies() for source in copy[:-1]])
        self.assertEqual([path for path in allowed if not (REPOSITORY / path).exists()], [])

    def test_the_copied_files_resolve_with_the_lock_file_and_include_what_is_embedded(self) -> None:
        # Files that Git ignores are left out, so this also holds for `cargo install --git`.
        sources = [source for copy in copies() if not copy[-1].startswith("/") for source in copy[:-1]]
        listed = run("git", "ls-files", "-z", "-co", "--exclude-standard", *sources, cwd=REPOSITORY)
        for name in listed.split("\0"):
            if (REPOSITORY / name).is_file():
                (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(REPOSITORY / name, self.folder / name)
        manifest = str(self.folder / "Cargo.toml")
        run("cargo", "tree", "--locked", "--manifest-path", manifest, "-p", "highwater", cwd=REPOSITORY)

        embedded = []
        for crate in (manifest.parent for manifest in self.folder.glob("crates/**/Cargo.toml")):
            for file in set(crate.glob("src/**/*.rs")) - set(crate.glob("src/**/tests.rs")):
                for path in EMBEDDED.findall(TEST_CODE.sub("", file.read_text())):
                    embedded.append(file.parent / path.replace("$CARGO_MANIFEST_DIR", str(crate)))
        self.assertTrue(embedded)
        self.assertEqual([path for path in embedded if not path.exists()], [])

    def test_the_unchanged_settings_are_valid_only_with_the_flag_of_the_compose_file(self) -> None:
        # --check opens no listener.
        variables = {"HIGHWATER_CONFIG": str(IMAGE_CONFIG), "HIGHWATER_DATA_DIR": str(self.folder / "data")}
        self.output_of([BINARY, *services()["highwater"]["command"], "--check"], **variables)
        default = json.loads(instructions("CMD")[0])
        self.assertEqual(self.execute([BINARY, *default, "--check"], **variables).returncode, 2)

    def test_the_entrypoint_withdraws_the_settings_of_the_embedded_log_for_kafka(self) -> None:
        script = IMAGE_CONFIG.with_name(Path(json.loads(instructions("ENTRYPOINT")[0])[-1]).name)
        mounted = self.folder / "mounted.toml"
        mounted.write_text(f'[kafka]\nbootstrap = "{self.kafka}"')
        variables = {"HIGHWATER_DATA_DIR": str(self.folder / "data")}
        variables["PATH"] = f"{Path(BINARY).absolute().parent}{os.pathsep}{os.environ['PATH']}"
        for config, flags, expected in [
            (IMAGE_CONFIG, [], str(self.folder / "data")),
            (IMAGE_CONFIG, ["--kafka", self.kafka], f"Kafka at {self.kafka}"),
            (mounted, [], f"Kafka at {self.kafka}"),
        ]:
            command = [script, "server", "--insecure-listen", "--check", *flags]
            self.assertIn(expected, self.output_of(command, HIGHWATER_CONFIG=str(config), **variables))
        own, other = (tomllib.loads(it.read_text()) for it in (IMAGE_CONFIG, IMAGE_CONFIG.with_name("kafka.toml")))
        self.assertEqual(other, {"http": own["http"]})

    def test_the_advertised_addresses_are_published_and_nothing_else_is(self) -> None:
        config, compose = tomllib.loads(IMAGE_CONFIG.read_text()), services()
        listeners = [config["http"], config["kafka"]]
        expected = [f"{it['advertise']}:{it['listen'].removeprefix('0.0.0.0:')}" for it in listeners]
        published = [port for service in compose.values() for port in service.get("ports", [])]
        self.assertCountEqual(published, expected)
        for port in published:
            self.assertRegex(port, r"^127\.0\.0\.1:\d+:\d+$")
        data = IMAGE_ENVIRONMENT["HIGHWATER_DATA_DIR"]
        self.assertEqual(json.loads(instructions("VOLUME")[0]), [data])
        self.assertIn(f"highwater:{data}", compose["highwater"]["volumes"])


class Compose(Sandbox):
    def setUp(self) -> None:
        super().setUp()
        self.services = services()
        config = self.folder / "highwater.toml"
        config.write_text(self.local(IMAGE_CONFIG.read_text()))
        self.environment |= {"HIGHWATER_CONFIG": str(config), "HIGHWATER_DATA_DIR": str(self.folder / "data")}

    def local(self, text: str) -> str:
        """Replaces the containers' addresses with free ports on loopback."""
        text = re.sub(r"\b(0\.0\.0\.0|127\.0\.0\.1|highwater):8083\b", self.http, text)
        text = re.sub(r"\b(0\.0\.0\.0|127\.0\.0\.1):9092\b", self.kafka, text)
        text = text.replace("@postgres:5432/", f"@127.0.0.1:{self.postgres_port}/")
        # A changed address must fail the test, and not reach a server that the test does not own.
        for address in re.findall(r"[\w.-]+:\d+", text):
            self.assertIn(address, [self.http, self.kafka, f"127.0.0.1:{self.postgres_port}"])
        return text

    def start_database(self):
        """Does what the image of PostgreSQL does with the service's command, variables and SQL file."""
        service = self.services["postgres"]
        program, *options = service["command"]
        self.assertEqual((program, set(options[::2])), ("postgres", {"-c"}))
        (script,) = (it.split(":")[0] for it in service["volumes"] if ":/docker-entrypoint-initdb.d/" in it)
        settings = dict(option.split("=", 1) for option in options[1::2])
        return self.start_postgres(service["environment"]["POSTGRES_DB"], (REPOSITORY / script).read_text(), settings)

    def up(self) -> None:
        """Starts the server, waits for the image's health check, and starts the capture."""
        health = json.loads(self.local(instructions("HEALTHCHECK")[0].split("CMD")[1]))
        for name in ("highwater", "capture"):
            service = self.services[name]
            self.start(name, [BINARY, *map(self.local, service["command"])], **service.get("environment", {}))
            self.wait_until("the health check passes", lambda: self.execute(health).returncode == 0)

    def status_for_host(self, host: str) -> int:
        """Returns the HTTP status of a request to the server with this Host header."""
        curl = ["curl", "-s", "--noproxy", "*", "-o", os.devnull, "-w", "%{http_code}", "-H", f"Host: {host}"]
        return int(self.output_of([*curl, f"http://{self.http}/connectors"]))

    def test_the_services_capture_the_sample_database_and_resume_after_a_restart(self) -> None:
        postgres = self.start_database()
        self.up()
        for value in ("grace@example.com", "lamp"):
            self.wait_for_text("capture", value)
        page = (REPOSITORY / "docs/server/install.md").read_text()
        (statement,) = re.findall(r'psql .* -c "(.*)"', page)
        postgres.run(statement)
        self.wait_for_text("capture", "teapot")

        self.start("kcat", ["kcat", "-C", "-u", "-q", "-b", self.kafka, "-t", "shop", "-o", "beginning"])
        self.wait_for_text("kcat", "teapot")
        self.stop("kcat")

        (host,) = re.findall(r"--url=http://(\S+)", " ".join(self.services["capture"]["command"]))
        self.assertEqual([self.status_for_host(it) for it in (host, "localhost:8083")], [200, 200])
        self.assertIn(self.status_for_host("other.example:8083"), range(400, 500))

        self.assertIn(self.stop("capture"), (0, -signal.SIGTERM))
        self.assertEqual(self.stop("highwater"), 0, self.printed("highwater"))
        postgres.run("UPDATE orders SET status = 'shipped' WHERE item = 'teapot'")
        self.up()
        self.wait_for_text("capture", "shipped")
        self.assertNotIn("grace@example.com", self.printed("capture"))
