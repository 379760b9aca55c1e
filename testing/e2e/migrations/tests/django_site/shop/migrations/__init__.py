"""Each migration can be reversed."""
