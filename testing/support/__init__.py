"""Starts Highwater and the databases, calls REST and the command line, and waits for conditions."""
