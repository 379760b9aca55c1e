//! Keeps a copy of tables in Meilisearch indexes.
