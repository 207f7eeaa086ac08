"""Fails if the given Python files have an import cycle. Imports in functions and under `TYPE_CHECKING` count too."""

from __future__ import annotations

import argparse
import ast
import os
import sys
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Iterator, Optional


def module_file(folder: Path, name: str) -> Optional[Path]:
    """Returns `None` if the module isn't below `folder`. An empty name means the folder's own package."""
    path = folder.joinpath(*name.split("."))
    return next((file for file in (path / "__init__.py", Path(f"{path}.py")) if file.is_file()), None)


def imported_by(file: Path) -> Iterator[Optional[Path]]:
    # Absolute imports start beside a script, or beside a module's outermost package.
    root = next(folder for folder in file.parents if not (folder / "__init__.py").is_file())
    for node in ast.walk(ast.parse(file.read_bytes(), file)):
        if isinstance(node, ast.Import):
            yield from (module_file(root, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            folder = file.parents[node.level - 1] if node.level else root
            module = node.module or ""
            # Each name is either a submodule, or defined by the module.
            for alias in node.names:
                yield module_file(folder, f"{module}.{alias.name}") or module_file(folder, module)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="+", type=Path)
    graph: TopologicalSorter[Path] = TopologicalSorter()
    for file in map(Path.resolve, parser.parse_args().files):
        graph.add(file, *filter(None, imported_by(file)))
    try:
        graph.prepare()
    except CycleError as error:
        sys.exit("import cycle: " + " -> ".join(os.path.relpath(file) for file in reversed(error.args[1])))


if __name__ == "__main__":
    main()
