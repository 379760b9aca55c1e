"""Finds and runs the tests of each tier."""

# suite: part=suite static
