"""`highwater status` says what the overview page says."""

import json

from testing.e2e.console.console_test import ConsoleTest, Shop, expect, fact
from testing.e2e.console.instance import ADMIN, Instance
from testing.support import processes
from testing.support.waiting import wait_until


class Status(ConsoleTest):
    def test_text_json_and_exit_code_agree_with_the_page(self):
        server = self.server
        Shop("well").capture(server)
        server.shell("highwater stream create orders --trail well && highwater connector pause well")
        server.create("idle", server.file_source("idle"))
        self.wait_for_state("idle", "idle")
        self.wait_for_state("well", "paused")
        server.shell("highwater status")
        server.create("broken", server.failing_source())
        self.wait_for_state("broken", "failed")

        page = self.open()
        text = server.shell("highwater status", code=1)
        report = json.loads(server.shell("highwater status --output json 2>/dev/null", code=1))
        cells = "steps => steps.map((step) => [...step.querySelectorAll('h4, h4 + .pill')].map((it) => it.innerText))"
        rows = page.locator("#connectors .sources .step").evaluate_all(cells)
        self.assertEqual(rows, [["broken", "failed"], ["well", "paused"], ["idle", "idle"]])
        self.assertEqual(rows, [[it["name"], it["state"]] for it in report["connectors"]])
        for it in report["connectors"]:
            self.assertRegex(text, rf"(?m)^{it['name']} +{it['state']} ")
            self.assertIn("see above" if it["state"] == "failed" else it["sentence"], text)
        self.assertRegex(text, r"(?m)^PIPELINE .*\npaused +well \(paused\) +well +stream orders\n\n")
        self.assertIn(", ".join(page.locator("#counts .pill").all_inner_texts()), text)
        for label in ("Code", "What is safe", "What to do"):
            self.assertIn(fact(page, label).inner_text(), text)
        self.assertRegex(text, r"(?m)^orders +well ")
        expect(page.locator("#stream-orders")).to_contain_text("no clients")

        server.shell("highwater connector delete broken && highwater status")
        expect(page.locator("#summary")).to_contain_text("Nothing needs attention.")


class Watch(ConsoleTest):
    def watch(self, output):
        log, command = self.server.folder / output, [self.server.binary, "status", "--watch", "--output", output]
        self.addCleanup(processes.kill, processes.start(command, log, env=self.server.environment()))
        return log

    def test_watch_outlasts_a_restart(self):
        text, lines = self.watch("text"), self.watch("json")

        def documents():
            return [json.loads(line) for line in lines.read_text().split("\n")[:-1]]

        wait_until("both have printed", lambda: documents() and "no connectors" in text.read_text())
        self.server.kill()
        self.server.shell("highwater status", code=5)
        wait_until("the outage is reported", lambda: "error" in documents()[-1])
        self.server.start()
        self.server.create("broken", self.server.failing_source())
        wait_until("the JSON has the failure", lambda: documents()[-1].get("counts") == {"failed": 1})
        wait_until("the text has the failure", lambda: "FILE_LINE_TOO_LONG" in text.read_text())
        self.assertNotIn("\x1b", text.read_text())


class UnreachableKafka(ConsoleTest):
    # Only an administrator can use the internal topics.
    users = {ADMIN: "--role admin"}

    def test_status_and_the_page_name_kafka_until_it_answers(self):
        # The class's server is the Kafka cluster of a second one.
        broker, folder = self.server, self.server.folder / "worker"
        folder.mkdir()
        worker = Instance(folder)
        worker.home.flags = lambda: ["--kafka", broker.kafka, "--kafka-config", f"{broker.folder}/kafka.properties"]
        worker.home.address = broker.kafka
        worker.configure("\n".join(f'worker.{it}_topic = "own.{it}"' for it in ("configs", "offsets", "status")))
        self.addCleanup(worker.kill)
        worker.start()
        page = self.open(f"{worker.url}/console/", user=None)
        self.tolerated.append(f"foreign request: {worker.url}/")
        worker.shell("highwater status")

        broker.kill()
        expect(page.locator("#attention")).to_contain_text("Kafka does not answer")
        self.assertRegex(worker.shell("highwater status", code=1), f"KAFKA_UNREACHABLE.*{broker.kafka}")
        broker.start()
        expect(page.locator("#attention")).to_be_hidden()
        worker.shell("highwater status")
