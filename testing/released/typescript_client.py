"""Checks that the TypeScript client still has the exports, members and signatures of a release.

The fixture has the release's public declarations. The compiler checks that the current ones can replace them.
"""

# suite: part=released/clients system

import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import Json, main, read_json, write_json
from testing.support.npm_package import SOURCE, tools

FIXTURE = "typescript_client.json"
ENTRY_POINTS = ("node", "browser")
# Applications build or implement these, so they must not gain a required member.
INPUTS = {"Options", "Tls", "Store", "Scope", "Checkpoint", "PostgresClient"}
# Private members would make two declarations of one class incompatible.
HIDDEN = re.compile(r"\s*(#private|private (?!constructor)|protected )")
OPTIONS = ["--strict", "--target", "es2022", "--module", "nodenext", "--lib", "es2022,dom", "--types", "node"]


def compile_in(folder: Path, *arguments: str | Path) -> list[str]:
    """Runs the compiler in a folder that has the client's dependencies, and returns its errors."""
    (folder / "package.json").write_text('{"type": "module"}')
    (folder / "node_modules").symlink_to(tools())
    command = [tools() / ".bin" / "tsc", *OPTIONS, "--skipLibCheck", *arguments]
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return [done.stdout.strip() or "the compiler failed"] if done.returncode else []


def declarations() -> Json:
    """Returns the lines of each declaration file of the client in this work tree."""
    with tempfile.TemporaryDirectory(prefix="highwater-released-") as name:
        folder = Path(name)
        for file in (SOURCE / "src").glob("*.ts"):
            (folder / file.name).write_bytes(file.read_bytes())
        emit = ["--declaration", "--emitDeclarationOnly", "--removeComments", "--outDir", "out"]
        if errors := compile_in(folder, *emit, *(f"{entry}.ts" for entry in ENTRY_POINTS)):
            raise RuntimeError(errors[0])
        files = {file.name: file.read_text().splitlines() for file in sorted((folder / "out").iterdir())}
    return {name: [line for line in lines if not HIDDEN.match(line)] for name, lines in files.items()}


def exported_types(files: Json, module: str) -> Iterator[str]:
    """Lists the classes, interfaces and type aliases that a module exports."""
    every_type = re.findall(r"export (?:declare )?(?:class|interface|type) (\w+)", str(files))
    text = "\n".join(files[f"{module}.d.ts"])
    yield from re.findall(r"export (?:declare )?(?:class|interface|type) (\w+)", text)
    for names in re.findall(r"export (?:type )?\{(.*?)\} from", text):
        yield from (name for name in re.findall(r"\w+", names) if name in every_type)
    for other in re.findall(r'export \* from "\./(.*)\.js"', text):
        yield from exported_types(files, other)


def assertions(files: Json, entry: str) -> Iterator[str]:
    """Yields a program that compiles only if an entry point is compatible."""
    yield f'import * as Old from "./old/{entry}.js"; import * as New from "./new/{entry}.js";'
    yield "type Replaces<Current extends Released, Released> = Current;"
    yield "type Values = Replaces<typeof New, typeof Old>;"
    for name in exported_types(files, entry):
        yield f"type Members{name} = Replaces<keyof Old.{name}, keyof New.{name}>;"
        first, second = ("Old", "New") if name in INPUTS else ("New", "Old")
        yield f"type Type{name} = Replaces<{first}.{name}, {second}.{name}>;"


def check(release: Path) -> Iterator[str]:
    """Compares the client's declarations with the recorded ones."""
    released = read_json(release / FIXTURE)
    with tempfile.TemporaryDirectory(prefix="highwater-released-") as name:
        folder = Path(name)
        for side, files in (("old", released), ("new", declarations())):
            (folder / side).mkdir()
            for file, lines in files.items():
                (folder / side / file).write_text("\n".join(lines))
        for entry in ENTRY_POINTS:
            (folder / f"{entry}.ts").write_text("\n".join(assertions(released, entry)))
        yield from compile_in(folder, "--noEmit", *(f"{entry}.ts" for entry in ENTRY_POINTS))


def record(release: Path) -> None:
    """Writes the declarations of the client in this work tree."""
    write_json(release / FIXTURE, declarations())


if __name__ == "__main__":
    main(FIXTURE, check, record)
