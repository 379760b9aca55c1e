"""Errors that the double reports to its client."""


class SqlError(Exception):
    """An error with SQL Server's number."""

    def __init__(self, number: int, message: str, severity: int = 16) -> None:
        super().__init__(message)
        self.number, self.message, self.severity = number, message, severity


def unsupported(what: str) -> SqlError:
    """Returns the error for T-SQL that may be valid, but that the double does not implement."""
    return SqlError(50000, f"The double does not implement {what}.")
