"""Copies with `where`, `columns`, `mask` and `rename`, compared with the equivalent SELECT."""
