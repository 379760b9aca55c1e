"""Generated columns that PostgreSQL 18 has dropped before the source could read their expressions."""

# suite: postgres=18 full

from testing.e2e.pipelines.shop import ShopTest


class LostExpressions(ShopTest):
    def test_a_short_lived_generated_column_does_not_reveal_an_excluded_one(self):
        self.sql("CREATE PUBLICATION shop FOR ALL TABLES WITH (publish_generated_columns = stored)")
        self.serve()
        hidden = ["customers.card", "salaries.amount"]
        self.write({"copy": self.login("copy")}, exclude_columns=hidden, settings={"publication.name": "shop"})
        self.apply()
        self.expect("customers", "1|Ada")

        self.server.kill()
        self.sql("ALTER TABLE customers ADD echo text GENERATED ALWAYS AS (card) STORED")
        self.sql("INSERT INTO customers VALUES (2, 'Bo', 'CARD-2')")
        self.sql("ALTER TABLE customers DROP echo")
        self.sql("ALTER TABLE salaries ADD echo text GENERATED ALWAYS AS (amount) STORED")
        self.sql("INSERT INTO salaries VALUES (2, 'SALARY-2')")
        self.sql("DROP TABLE salaries")
        self.sql("ALTER TABLE orders ADD brief text; INSERT INTO orders VALUES (2, 'new order', 'BRIEF')")
        self.sql("ALTER TABLE orders DROP brief")
        self.sql("INSERT INTO customers VALUES (3, 'Cy', 'CARD-3')")
        self.serve()

        self.expect("customers", "1|Ada\n2|Bo\n3|Cy")
        trail = self.highwater("topic", "read", "shop")
        self.assertNotRegex(trail, r"(CARD|SALARY)-\d")
        self.assertIn("BRIEF", trail)
