"""Tests the client libraries for Python, TypeScript and Rust."""

# suite: part=libraries full setup=testing.e2e.libraries.programs:install
