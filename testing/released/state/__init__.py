"""Checks of the optional fields in the offsets, state topics and schema topics of sources."""
