//! Finds what a removal must clean up in the source, and what it discards.
