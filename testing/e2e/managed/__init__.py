"""Copies and moves as the first user of a managed database, on local stand-ins."""
