"""A Django app that consists of its migrations."""
