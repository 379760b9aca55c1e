"""Compares the public items of two versions of a workspace, from the JSON output of rustdoc."""
