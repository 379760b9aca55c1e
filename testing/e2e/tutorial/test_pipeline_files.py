"""Checks the pipeline files that the manual shows. No pipeline is started, so their hosts are never contacted."""

# suite: part=tutorial/pipeline-files

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from testing.support.cargo import built
from testing.support.paths import REPOSITORY

DOCS = REPOSITORY / "docs"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

SOURCES_AND_DESTINATIONS = [
    "sources/prepare-postgresql.md",
    "sources/prepare-mysql.md",
    "sources/sqlserver.md",
    "sources/oracle.md",
    "sources/servicenow.md",
    "copies/sql-sink.md",
    "copies/iceberg.md",
    "copies/cutover.md",
    "copies/kafka.md",
    "copies/redis.md",
    "copies/opensearch.md",
    "copies/meilisearch.md",
    "copies/documents.md",
    "connectors/files.md",
    "applications/kafka-client.md",
    "applications/webhooks.md",
    "applications/websocket-client.md",
]


def is_pipeline_file(language: str, text: str) -> bool:
    return language == "yaml" and re.search(r"^(source|destinations):", text, re.MULTILINE) is not None


def pipeline_files() -> list[tuple[Path, str]]:
    """Returns each pipeline file with its page."""
    pages = [REPOSITORY / "README.md", *sorted(DOCS.rglob("*.md"))]
    # An error's page shows only the lines that its remedy adds to a file.
    pages = [page for page in pages if page.parent != DOCS / "reference/errors"]
    blocks = [(page, *block) for page in pages for block in BLOCK.findall(page.read_text("utf-8"))]
    return [(page, text) for page, language, text in blocks if is_pipeline_file(language, text)]


def check(text: str) -> subprocess.CompletedProcess[str]:
    """Lets the product parse a pipeline file."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pipeline.yaml").write_text(text, "utf-8")
        command = [Path(built("highwater"), "highwater"), "run", "pipeline.yaml", "--check", "--data-dir", "data"]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("HIGHWATER_")}
        return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


class PipelineFiles(unittest.TestCase):
    def test_each_source_and_destination_opens_with_a_pipeline_file(self):
        for name in SOURCES_AND_DESTINATIONS:
            with self.subTest(name):
                first_section = (DOCS / name).read_text("utf-8").split("\n## ")[0]
                self.assertTrue(any(is_pipeline_file(*block) for block in BLOCK.findall(first_section)))

    def test_the_product_parses_every_file(self):
        for page, text in pipeline_files():
            with self.subTest(page.name):
                result = check(text)
                self.assertEqual(result.returncode, 0, result.stderr)

    def test_every_setting_is_in_the_reference(self):
        # The parser accepts any setting, because only a connector knows its keys.
        reference = (DOCS / "reference/configuration.md").read_text("utf-8")
        for page, text in pipeline_files():
            without_columns = re.sub(r"\b(mask|rename): \{.*?\}", "", text)
            for key in re.findall(r"(?:^ +|[{,] *)([a-z]+(?:\.[a-z0-9]+)+):", without_columns, re.MULTILINE):
                self.assertTrue(f"| `{key}` |" in reference, f"{page.name} has the unknown setting {key}")

    def test_a_mistake_is_detected(self):
        _, text = pipeline_files()[0]
        result = check(text.replace("destinations:", "sinks:"))
        self.assertNotEqual(result.returncode, 0)
        self.assertIn("PIPELINE_FILE", result.stderr)
