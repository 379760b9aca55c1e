"""Black-box scenarios that every cache and search index must pass, and a driver for each store."""
