"""Django and django-allauth run on their promoted, masked copy."""

# suite: part=cutover/application full packages=django==6.1.4,django-allauth==65.25.0,psycopg[binary]==3.3.11

import subprocess
import sys

from testing.e2e.cutover import staging_site
from testing.e2e.cutover.bank import PASSWORD, BankTest, Host

EMAIL = {"template": "{hash}@example.com"}
MASKS = {"auth_user.email": EMAIL, "auth_user.username": "hash", "account_emailaddress.email": EMAIL}
PEOPLE = "SELECT * FROM auth_user; SELECT * FROM account_emailaddress"
INDEXES = "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' AND tablename !~ '^highwater' ORDER BY 1"


class Application(BankTest):
    def site(self, host: Host, *actions: str) -> list[str]:
        command = [sys.executable, staging_site.__file__, str(host.server.port), PASSWORD, *actions]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.split()

    def test_a_user_registers_and_logs_in(self) -> None:
        self.start("postgres", applies=False, mask=MASKS, mask_key="the mask key of this test")
        users = self.site(self.old, "migrate", "signup=private1@corp.test", "signup=private2@corp.test")
        self.assertEqual(users, ["1", "2"])

        self.shell("highwater pipeline apply bank.yaml --yes")
        self.shell("highwater pipeline promote bank --destination moved --yes")
        self.assertNotIn("private", self.new.run(PEOPLE))
        self.assertEqual(self.new.run(INDEXES), self.old.run(INDEXES))

        masked = self.new.run("SELECT email FROM auth_user WHERE id = 2")
        visits = ["signup=new@example.com", "login=new@example.com", f"login={masked}", "login=private2@corp.test"]
        self.assertEqual(self.site(self.new, "migrate", *visits), ["3", "3", "2", "nobody"])
        self.assertEqual(self.old.run("SELECT count(*) FROM auth_user"), "2")
