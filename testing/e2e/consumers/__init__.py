"""Checks consumers that join a data stream at any time, with code that shares nothing with the product."""
