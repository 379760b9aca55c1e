"""Servers for tests of the Iceberg sink: S3, REST catalogs, a gateway and Spark. All listen only on loopback."""
