"""Pipeline files, and the commands on whole pipelines."""
