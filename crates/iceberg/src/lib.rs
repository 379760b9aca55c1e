//! A sink that mirrors captured tables as Apache Iceberg tables.
