"""Tests the client libraries for Python, TypeScript and Rust."""

# suite: part=libraries setup=testing.e2e.libraries.programs:install
