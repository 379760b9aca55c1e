"""A lost data folder, in a pipeline that has a lake beside its database copy."""

# suite: full

import re
import shutil

from testing.e2e.pipelines.shop import ShopTest


class LostFolder(ShopTest):
    def write_with_lake(self, settings):
        lake = {"url": f"iceberg:{self.folder}/lake", "settings": {"iceberg.commit.interval.ms": "200"} | settings}
        self.write({"copy": self.login("copy"), "lake": lake})

    def test_the_lake_is_taken_over_with_the_setting_that_the_refusal_names(self):
        self.serve()
        self.write_with_lake({})
        self.apply("--yes")
        self.highwater("pipeline", "verify", "--recheck=0s")

        self.server.kill()
        shutil.rmtree(self.folder / "highwater-data")
        self.sql("DELETE FROM orders; INSERT INTO orders VALUES (2, 'after the loss')")
        self.serve()
        refusal = self.apply("--recover", "--yes", code=3)
        [cluster] = re.findall(r"iceberg\.replaced\.cluster\W+([\w-]+)", refusal)

        self.write_with_lake({"iceberg.replaced.cluster": cluster})
        # The kill may have preceded the copy's record of the rules.
        self.apply("--recover", "--yes", "--reveal-missing")
        self.expect("orders", "2|after the loss")
        self.assertIn("lake: equal", self.highwater("pipeline", "verify"))
