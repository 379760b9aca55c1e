"""Finds and runs the tests of `make test` and `make test-full`."""

# suite: part=suite static
