"""A simulated SQL Server with change data capture, behind TDS 7.4. See ../README.md."""
