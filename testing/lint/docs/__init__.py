"""Checks and generates parts of the documentation."""

# suite: part=docs
