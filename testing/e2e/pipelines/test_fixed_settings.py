"""A plan refuses the settings that would be ignored, and announces those with a surprising effect."""

# suite: full

import re

from testing.e2e.pipelines.shop import ShopTest


class FixedSettings(ShopTest):
    def test_a_change_that_would_be_ignored_is_refused(self):
        self.serve()
        hook = {"url": self.receiver.origin, "mode": "events"}
        self.write({"hook": hook})
        self.apply()

        for settings, retention in ({"trail.retention.ms": 7200000}, "7200000"), ({}, "604800000"):
            self.write({"hook": hook}, settings=settings)
            self.server.run(re.search("trail, run: (.*)", self.apply(code=3))[1]).check_returncode()
            self.assertIn("No changes", self.apply())
            self.assertIn(retention, self.highwater("topic", "show", "shop"))

        self.write({"hook": hook | {"settings": {"begin": "now"}}})
        self.assertIn("only to a new destination", self.apply(code=3))

        self.write({"hook": hook}, settings={"slot.name": "another"})
        slot = re.search(r"put slot.name: (\w+)", self.apply(code=3))[1]
        self.write({"hook": hook}, settings={"slot.name": slot})
        self.assertIn("No changes", self.apply())

    def test_a_moved_source_and_target_are_followed_by_the_printed_command(self):
        self.serve()
        self.write({"copy": self.login("copy")})
        self.apply()
        self.expect("orders", "1|old order")

        self.write({"copy": self.login("other") | {"mask": {"customers.card": "hidden"}}})
        self.assertIn("has not moved there", " ".join(self.apply("--in-place", "--yes", code=3).split()))
        self.assertNotIn("/other", self.highwater("pipeline", "export", "shop"))

        self.write({"copy": self.login("copy")})
        self.file.write_text(self.file.read_text().replace("127.0.0.1", "localhost"))
        printed = self.apply("--yes", code=3)
        self.assertNotIn("connector patch", printed)
        self.server.run(re.search("its data, run: (.*)", printed)[1]).check_returncode()

        self.assertIn("No changes", self.apply())
        self.sql("UPDATE orders SET note = 'moved'")
        self.expect("orders", "1|moved")

    def test_a_plan_announces_the_defaults_of_excluded_columns(self):
        self.serve()
        copies = {"copy": self.login("copy") | {"schema": "full"}, "plain": self.login("other")}
        for hidden in ["customers.card"], ["customers.card", "orders.note"]:
            self.write(copies, exclude_columns=hidden)
            found = re.findall(r"New rows in (\w+) get the default.* public\.(\w+\.\w+)", self.apply())
            self.assertEqual(found, [("copy", hidden[-1])])
