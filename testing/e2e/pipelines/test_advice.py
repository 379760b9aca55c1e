"""A file's plan advises the file's members, and a command advises flags."""

# suite: full

from testing.e2e.pipelines.shop import ShopTest

FORMAT = "${source.schema}_${source.table}"


class Advice(ShopTest):
    def test_each_of_several_obstacles_is_removed_by_its_member(self):
        self.serve()
        self.sql("CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (9)", "copy")
        same_names = {"settings": {"table.name.format": "everything"}}
        self.write({"copy": self.login("copy"), "other": self.login("other") | same_names})

        printed = self.apply(code=3)
        self.assertIn("add `overwrite: true`", printed)
        self.assertIn(f"`tables:`, or add `table.name.format: \"{FORMAT}\"` under the destination's", printed)
        self.assertNotRegex(printed, " --[a-z]")

        own_names = {"settings": {"table.name.format": FORMAT}}
        self.write({"copy": self.login("copy") | {"overwrite": True}, "other": self.login("other") | own_names})
        self.apply("--yes")
        self.expect("orders", "1|old order")
        self.expect("public_orders", "1|old order", "other")

    def test_a_name_that_looks_like_a_flag_is_printed_as_it_is(self):
        self.serve()
        table = '"a --tables"'
        self.sql(f"CREATE TABLE {table} (id int PRIMARY KEY)")
        self.sql(f"CREATE UNLOGGED TABLE {table} (id int PRIMARY KEY)", "copy")
        self.write({"copy": self.login("copy")})

        self.assertIn(f"ALTER TABLE public.{table} SET LOGGED", self.apply(code=3))
