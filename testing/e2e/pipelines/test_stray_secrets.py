"""A webhook is signed by default, and a pipeline's secrets leave the data folder with it."""

# suite: part=pipelines/stray-secrets full packages=standardwebhooks==1.4.2

import stat
from pathlib import Path

from standardwebhooks import Webhook

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.http_sink import Request
from testing.support.waiting import wait_until


class StraySecrets(ShopTest):
    def hook(self, **members: str) -> dict[str, dict[str, str]]:
        return {"hook": {"url": f"{self.receiver.origin}/hook", "mode": "events"} | members}

    def request_of_order(self, number: int) -> Request:
        self.sql(f"INSERT INTO orders VALUES ({number}, 'order {number}')")
        wait_until("the order arrives", lambda: f"order {number}" in self.sent())
        return self.receiver.requests[-1]

    def files_with(self, text: str) -> list[Path]:
        files = [it for it in (self.folder / "highwater-data").rglob("*") if it.is_file()]
        return [it for it in files if text.encode() in it.read_bytes()]

    def test_a_webhook_keeps_its_generated_secret_until_it_opts_out(self) -> None:
        self.serve()
        self.write(self.hook())
        self.assertIn("highwater pipeline secret shop --destination hook", " ".join(self.apply().split()))
        secret = self.highwater("pipeline", "secret").strip()

        self.assertIn("No changes", self.apply())
        self.assertNotIn("secret:", self.export_has_empty_plan())
        signed = self.request_of_order(2)
        Webhook(secret).verify(signed.body, signed.headers)

        self.write(self.hook(secret="none"))
        self.apply()
        self.assertNotIn("webhook-signature", self.request_of_order(3).headers)
        self.assertRegex(self.export_has_empty_plan(), "secret: .?none")
        self.highwater("pipeline", "secret", code=3)

    def test_no_file_has_the_passwords_of_a_deleted_pipeline(self) -> None:
        self.serve()
        self.write(self.hook() | {"copy": self.login("copy") | {"password": PASSWORD}}, password=PASSWORD)
        self.apply()
        self.expect("orders", "1|old order")
        secret = self.highwater("pipeline", "secret").strip()
        self.assertTrue(self.files_with(PASSWORD) and self.files_with(secret))

        self.highwater("pipeline", "delete", "--yes")
        self.assertEqual(self.files_with(PASSWORD) + self.files_with(secret), [])

    def test_a_backup_in_an_open_folder_is_private(self) -> None:
        self.serve()
        self.server.stop()
        backup = self.folder / "backup"
        backup.mkdir()
        backup.chmod(0o755)
        self.highwater("backup", backup, "--data-dir", self.folder / "highwater-data")

        private = [backup, backup / "backup.json", *backup.rglob("*.log")]
        self.assertEqual([it for it in private if stat.S_IMODE(it.stat().st_mode) & 0o077], [])
