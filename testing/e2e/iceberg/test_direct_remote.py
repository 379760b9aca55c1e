"""Direct first copies into S3, and through a REST catalog."""

# suite: part=iceberg/production full

import re
from pathlib import Path

from testing.e2e.iceberg.production import BucketTest, CatalogTest


class DirectCopy:
    def test_a_direct_copy_is_equal_and_takes_changes(self):
        # The notes need a multipart upload, and `events` has no key.
        self.sql("""INSERT INTO items SELECT n, 0, (SELECT string_agg(md5(n || '.' || part), '')
                FROM generate_series(1, 10) part) FROM generate_series(2001, 40000) n;
            INSERT INTO events SELECT n / 2, n / 2 % 3 FROM generate_series(1, 200000) n;
            ANALYZE""")
        self.replicate("--copy=direct", "--sink-set=iceberg.table.public.events.partition.by=n")

        copied = re.findall(r"copied public\.(\w+) directly", Path(self.server.log).read_text())
        self.assertEqual(sorted(copied), ["events", "items"])
        self.assert_mirrored()

        self.change()
        self.sql("DELETE FROM events WHERE id = 7")
        self.assert_mirrored()
        self.assertEqual(self.fact("warnings"), "")
        self.cli(["verify", self.source.url(), self.url])


class Bucket(DirectCopy, BucketTest):
    def test_a_direct_copy_is_equal_and_takes_changes(self):
        super().test_a_direct_copy_is_equal_and_takes_changes()
        self.assertTrue(any("uploadId=" in request.path for request in self.gateway.requests))


class Catalog(DirectCopy, CatalogTest):
    pass
