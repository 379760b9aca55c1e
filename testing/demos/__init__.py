"""The demos: workload, client, fault injection and comparison."""

# suite: system
