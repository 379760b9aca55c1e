"""Checks the crate graph, the sizes of files and functions, and the comments."""

# suite: part=house
