"""Checks of the data that sinks and stream readers store since version 0.3.0."""
