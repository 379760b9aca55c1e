//! Network building blocks that every other crate shares: TLS, the HTTP client, backoff and
//! listener limits.
