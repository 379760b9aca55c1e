"""The stream pages: the samples run as they are printed, and their clients are listed."""

import sys
from pathlib import Path

from testing.e2e.console.console_test import ConsoleTest, Shop, button, expect, link
from testing.support import processes
from testing.support.npm_package import application
from testing.support.paths import REPOSITORY
from testing.support.waiting import wait_until


class Streams(ConsoleTest):
    def test_each_sample_receives_changes_and_appears_as_a_client(self):
        shop = Shop("feed").capture(self.server)
        page = self.open("streams", permissions=["clipboard-read", "clipboard-write"])
        self.server.shell(page.locator(".copy pre").inner_text().replace("shop", "feed"))
        link(page.get_by_role("rowheader"), "feed").wait_for()
        self.assert_accessible(page)
        link(page.get_by_role("rowheader"), "feed").click()
        environment = self.server.environment() | {"PYTHONPATH": str(Path(REPOSITORY, "clients", "python"))}
        samples = [
            ("the command", "sample.sh", "sh", "unnamed"),
            ("the Python sample", "sample.py", sys.executable, "my-app"),
            ("the TypeScript sample", "sample.mjs", "node", "my-app"),
        ]
        for label, file, program, consumer in samples:
            with self.subTest(label):
                expect(page.locator("#clients")).to_contain_text("No clients")
                folder = self.server.files / file
                folder.mkdir()
                (folder / "node_modules").symlink_to(application() / "node_modules")
                button(page, f"Copy {label}").click()
                text = page.evaluate("navigator.clipboard.readText()")
                (folder / file).write_text(f"exec {text}" if program == "sh" else text)
                child = processes.start([program, file], folder / "output", cwd=folder, env=environment)
                self.addCleanup(processes.kill, child)
                expect(page.locator("#clients tbody th")).to_have_text([consumer])
                shop.insert(f"for {label}")
                self.wait_for_output(child, folder / "output", f"for {label}")
                if program == "node":
                    self.assert_accessible(page)
                processes.kill(child)

    def wait_for_output(self, child, output, text):
        wait_until(f"the sample prints {text}", lambda: text in output.read_text() or child.poll() is not None)
        self.assertIsNone(child.poll(), output.read_text())
