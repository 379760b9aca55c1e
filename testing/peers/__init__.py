"""Comparisons with other products, and third-party clients."""

# suite: full rotates
