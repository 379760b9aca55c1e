"""A folder of Iceberg tables as the target of a test."""

from pathlib import Path

QUICK_COMMITS = "--sink-set=iceberg.commit.interval.ms=100"


class Lake:
    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder = folder

    def url(self) -> str:
        return f"iceberg:{self.folder}"

    def tables(self, namespace: str) -> dict[str, Path]:
        """Returns the folder of each table, by its name."""
        hints = (self.folder / namespace).glob("*/metadata/version-hint.text")
        return {hint.parents[1].name: hint.parents[1] for hint in hints}
