"""Checks of the data that whole pipelines store since version 0.4.0."""
