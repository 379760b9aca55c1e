//! Keeps a copy of tables in OpenSearch indexes.
