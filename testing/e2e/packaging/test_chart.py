"""Lints the Helm chart, and runs its commands, settings and probes against the real binary.

No cluster takes part, so nothing here tests Kubernetes' own validation, scheduling, DNS, volumes or file ownership.
"""

# suite: full

import json
import os
import re
import subprocess
import tempfile
import tomllib
import unittest
from functools import cache
from pathlib import Path

from testing.e2e.packaging.pod import POD_ADDRESS, Manifest, Pod, only
from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.lint import tools
from testing.support import kafka, processes
from testing.support.packages import python_with, run
from testing.support.paths import REPOSITORY
from testing.support.waiting import wait_until

HELM = "4.2.0"
CHART = REPOSITORY / "packaging/helm/highwater"
SECURE = {"image": {"repository": "registry.example/highwater"}, "tlsSecret": "tls", "usersSecret": "users"}
INSECURE = {"tlsSecret": "", "usersSecret": "", "insecure": True}
ON_KAFKA = {"replicas": 2, "kafka": {"bootstrap": "kafka.example:9092"}}
SERVICE = "shop-highwater.cdc.svc:8083"


@cache
def program() -> str | None:
    return tools.find("helm", HELM, "testing the Helm chart", package="kubernetes-helm")


def helm(command: list[str], values: dict) -> subprocess.CompletedProcess[str]:
    """Runs a helm command that needs no cluster, and gives it none."""
    if not (path := program()):
        raise unittest.SkipTest("helm is not installed; it needs micromamba")
    with tempfile.TemporaryDirectory() as home:
        Path(home, "values.json").write_text(json.dumps(SECURE | values))
        arguments = [path, *command, str(CHART), "--namespace=cdc", f"--values={home}/values.json"]
        return subprocess.run(arguments, capture_output=True, text=True, env={"HOME": home, "KUBECONFIG": os.devnull})


def parse(text: str) -> list[Manifest]:
    program = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"
    return json.loads(run(python_with(["PyYAML==6.0.5"]), "-c", program, input=text))


def render(values: dict) -> list[Manifest]:
    done = helm(["template", "shop"], values)
    assert done.returncode == 0, done.stderr
    return parse(done.stdout)


def template(values: dict) -> Manifest:
    return only(render(values), "StatefulSet")["spec"]["template"]


class Rendering(unittest.TestCase):
    def test_lint_finds_nothing(self) -> None:
        for values in {}, INSECURE, ON_KAFKA, {"log": {"expose": True, "storageClass": "fast"}}:
            done = helm(["lint", "--strict"], values)
            # Lint only logs a failed check of the values.
            self.assertEqual((done.returncode, done.stderr), (0, ""), done.stdout)

    def test_the_versions_are_the_servers(self) -> None:
        (chart,) = parse((CHART / "Chart.yaml").read_text())
        version = run(REPOSITORY / "packaging/version.sh").strip()
        self.assertEqual([chart["version"], chart["appVersion"]], [version, version])

    def test_the_manuals_values_render(self) -> None:
        examples = re.findall(
            r"```yaml\n# values\.yaml.*?```", (REPOSITORY / "docs/server/kubernetes.md").read_text(), re.S
        )
        self.assertTrue(examples)
        for example in examples:
            render(*parse(example.removeprefix("```yaml").removesuffix("```")))

    def test_the_defaults_are_unprivileged_and_open_only_http(self) -> None:
        spec = template({})["spec"]
        (container,) = spec["containers"]
        user = "USER {runAsUser}:{fsGroup}\n".format(**spec["securityContext"])
        self.assertIn(user, (REPOSITORY / "Dockerfile").read_text())
        self.assertFalse(spec["automountServiceAccountToken"])
        self.assertTrue(container["securityContext"]["readOnlyRootFilesystem"])
        self.assertEqual([port["name"] for port in container["ports"]], ["http"])

    def test_the_services_select_the_pods(self) -> None:
        manifests = render({"log": {"expose": True}})
        workload = only(manifests, "StatefulSet")["spec"]
        services = {it["metadata"]["name"]: it["spec"] for it in manifests if it["kind"] == "Service"}
        self.assertEqual(services[workload["serviceName"]]["clusterIP"], "None")
        ports = {it["name"]: it["containerPort"] for it in workload["template"]["spec"]["containers"][0]["ports"]}
        for service in services.values():
            self.assertLessEqual(service["selector"].items(), workload["template"]["metadata"]["labels"].items())
            self.assertLessEqual({it["targetPort"]: it["port"] for it in service["ports"]}.items(), ports.items())

    def test_a_setting_replaces_the_pods_and_a_pipeline_does_not(self) -> None:
        self.assertEqual(template({}), template({"pipelines": {"shop.yaml": "name: shop"}}))
        self.assertNotEqual(template({}), template({"settings": {"logging.level": "debug"}}))

    def test_settings_keep_their_types_and_extend_the_charts_lists(self) -> None:
        settings = {"shutdown_timeout_ms": 3_000_000, "http": {"console": False, "allowed_hosts": ["cdc.example"]}}
        manifests = render({"settings": settings | {"logging.level": 'a"\\<\n'}})
        config = tomllib.loads(only(manifests, "ConfigMap")["data"]["highwater.toml"])
        self.assertEqual(repr(config["shutdown_timeout_ms"]), "3000000")
        self.assertEqual([config["http"]["console"], config["logging"]["level"]], [False, 'a"\\<\n'])
        self.assertLess({"cdc.example", "shop-highwater"}, set(config["http"]["allowed_hosts"]))
        self.assertEqual(
            only(manifests, "StatefulSet")["spec"]["template"]["spec"]["terminationGracePeriodSeconds"], 3015
        )

    def test_an_existing_claim_and_placement_reach_the_pod(self) -> None:
        placement = {"nodeSelector": {"disk": "ssd"}, "tolerations": [{"operator": "Exists"}]}
        volume, mount = {"name": "backup", "emptyDir": {}}, {"name": "backup", "mountPath": "/backup"}
        values = {"log": {"existingClaim": "old"}, "extraVolumes": [volume], "extraVolumeMounts": [mount]}
        workload = only(render(values | placement), "StatefulSet")["spec"]
        spec = workload["template"]["spec"]
        self.assertNotIn("volumeClaimTemplates", workload)
        self.assertIn({"name": "data", "persistentVolumeClaim": {"claimName": "old"}}, spec["volumes"])
        self.assertIn(volume, spec["volumes"])
        self.assertIn(mount, spec["containers"][0]["volumeMounts"])
        self.assertEqual({key: spec[key] for key in placement}, placement)

    def test_bad_values_are_rejected_with_an_error_that_names_them(self) -> None:
        reference = {"name": "shop", "key": "password"}
        for values, expected in [
            ({"image": {"repository": ""}}, "image.repository is required"),
            ({"tlsSecret": ""}, "tlsSecret and usersSecret are required"),
            ({"usersSecret": ""}, "tlsSecret and usersSecret are required"),
            ({"insecure": "false"}, "insecure"),
            ({"replica": 2}, "replica"),
            ({"replicas": -1}, "replicas"),
            ({"replicas": 2}, "require kafka.bootstrap"),
            ({"log": {"size": "20GB"}}, "size"),
            ({"kafka": {"bootstrap": "a:9092,b"}}, "HOST:PORT"),
            ({"kafka": {"bootstrap": "SSL://a:9092"}}, "HOST:PORT"),
            ({"kafka": {"configSecret": "kafka"}}, "requires kafka.bootstrap"),
            (ON_KAFKA | {"log": {"expose": True}}, "embedded log"),
            (ON_KAFKA | {"settings": {"backup.dir": "/backup"}}, "backup.dir applies to the embedded log"),
            ({"pipelines": {"shop": "name: shop"}}, "ends in .yaml"),
            ({"pipelines": {".shop.yaml": "name: shop"}}, ".shop.yaml"),
            ({"pipelines": {"shop.yaml": ""}}, "shop.yaml is empty"),
            ({"pipelines": {"shop.properties": {"name": "shop"}}}, "must be text"),
            ({"secrets": ["../users"]}, "secrets"),
            ({"secrets": ["users"]}, "own credentials"),
            ({"secretEnv": {"KEY": reference | {"name": "tls"}}}, "own credentials"),
            ({"secretEnv": {"HIGHWATER_CONFIG": reference}}, "reserved"),
            ({"settings": {"http": {"login": "none"}}}, "manages http.login"),
            ({"settings": {"http.listen": "127.0.0.1:1"}}, "manages http.listen; remove it"),
            ({"settings": {"http.tls.client_auth": "Required"}}, "probes"),
            ({"settings": {"http.console": True, "http": {"console": False}}}, "http.console twice"),
            ({"settings": {"worker.allowed_paths": "/lake"}}, "must be a list"),
            ({"settings": {"a = 1\nb": 1}}, "not the name of a server setting"),
        ]:
            with self.subTest(values):
                done = helm(["template", "shop"], values)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(expected, done.stderr)
        for release in "1st", "a.b", "a" * 43:
            self.assertIn("choose another release name", helm(["template", release], {}).stderr)


class Pods(ShopTest):
    def setUp(self) -> None:
        super().setUp()
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -x509 -days 30"
        self.server.run(
            f"openssl req {key} -subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign"
            f" && openssl req {key} -subj /CN=highwater -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt"
            " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
            " && highwater user add root --users-file users.toml --role admin --no-password"
            " && highwater user token root --users-file users.toml --label test --to-file token"
        ).check_returncode()
        self.login_header = {"Authorization": "Bearer " + (self.folder / "token").read_text().strip()}
        self.secrets = {
            "tls": {name: (self.folder / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")},
            "users": {"users.toml": (self.folder / "users.toml").read_text()},
            "shop": {"password": PASSWORD},
        }

    def expect(self, table: str, rows: str, database: str = "copy") -> None:
        def logs() -> str:
            return "\n".join(f"{log}:\n{log.read_text()}" for log in sorted(self.folder.glob("*/server.log")))

        wait_until(f"{table} has {rows}", lambda: self.rows(table, database) == rows, every=0.5, details=logs)

    def values(self, *tables: str) -> dict:
        source = {"url": self.url("shop"), "password": "${env:SHOP_PASSWORD}", "tables": tables}
        replica = {"url": self.url("copy"), "password": "${file:/etc/highwater/secrets/shop/password}"}
        return {
            "pipelines": {"shop.yaml": {"name": "shop", "source": source, "destinations": {"replica": replica}}},
            "secrets": ["shop"],
            "secretEnv": {"SHOP_PASSWORD": {"name": "shop", "key": "password"}},
        }

    def start(self, values: dict, ordinal: int = 0, root: str = "pod") -> Pod:
        pod = Pod(render(values), self.secrets, self.folder / root, ordinal)
        self.addCleanup(pod.stop)
        # This sees the unchanged addresses, and opens no listener.
        checked = pod.run(*pod.command(), "--check")
        self.assertEqual(checked.returncode, 0, checked.stdout + checked.stderr)
        self.assertNotIn("warning", checked.stdout.lower() + checked.stderr.lower())
        pod.start()
        return pod

    def test_one_server_follows_its_files_and_resumes_from_its_volume(self) -> None:
        pod = self.start(self.values("orders"))
        self.expect("orders", "1|old order")
        self.assertEqual(pod.request("GET", "/connectors", {"Host": SERVICE}).status, 401)
        self.assertIn("shop", pod.request("GET", "/connectors", self.login_header | {"Host": SERVICE}).json())

        pod.mount(render(self.values("orders", "customers")))
        self.expect("customers", "1|Ada|CARD-1")

        self.assertTrue(pod.stop())
        self.assertEqual(pod.child.returncode, 0)
        self.sql("INSERT INTO orders VALUES (2, 'new order')")
        pod.start()
        self.expect("orders", "1|old order\n2|new order")
        self.assertTrue(list((pod.root / "var/lib/highwater/data").iterdir()))
        self.assertNotIn(PASSWORD, pod.log.read_text())

    def test_probes_and_metrics_answer_by_pod_address(self) -> None:
        for root, scheme, values in ("secure", "HTTPS", {"log": {"expose": True}}), ("insecure", "HTTP", INSECURE):
            pod = self.start(values, root=root)
            for probe in "startupProbe", "livenessProbe", "readinessProbe":
                self.assertEqual(pod.probe(probe), 200, probe)
            headers = {"Host": POD_ADDRESS}
            if scheme == "HTTPS":
                self.assertEqual(pod.request("GET", "/metrics", headers).status, 401)
                headers |= self.login_header
            self.assertIn("highwater_log_full 0", pod.request("GET", "/metrics", headers, scheme).body)
            self.assertEqual(pod.request("GET", "/connectors", headers, scheme).status, 421)

    def test_two_servers_on_apache_kafka_forward_and_take_over(self) -> None:
        log = kafka.make("apache", self.folder, *processes.free_ports(1))
        log.start()
        self.addCleanup(log.stop)
        self.secrets["kafka"] = {"client.properties": log.read("client.properties")}
        values = self.values("orders") | {"replicas": 2, "kafka": {"bootstrap": log.bootstrap, "configSecret": "kafka"}}
        pods = [self.start(values, ordinal, f"pod{ordinal}") for ordinal in range(2)]
        self.assertIn("--http-advertise=shop-highwater-1.shop-highwater-pods.cdc.svc:8083", pods[1].command())
        self.expect("orders", "1|old order")

        # One of the two must forward the request to the task's server.
        for pod in pods:
            wait_until(
                "the task restarts",
                lambda pod=pod: pod.request("POST", "/connectors/shop/tasks/0/restart", self.login_header).status < 300,
                every=1,
                details=pod.log.read_text,
            )
        self.assertTrue(pods[0].stop())
        self.sql("INSERT INTO orders VALUES (2, 'new order')")
        self.expect("orders", "1|old order\n2|new order")
