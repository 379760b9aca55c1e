"""Passes pipelines through events, for each source, destination and rule. `internals/matrix.md` describes it."""
