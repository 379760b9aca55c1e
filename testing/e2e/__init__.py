"""Tests of the binary from outside."""

# suite: system
