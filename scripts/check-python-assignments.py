"""Forbids `a, b = x, y`, where the reader must count to see which name gets which value. Ruff has no such rule."""

from __future__ import annotations

import argparse
import ast
import sys
from pathlib import Path


def is_packed(assignment: ast.Assign) -> bool:
    if not isinstance(assignment.targets[0], ast.Tuple) or not isinstance(assignment.value, ast.Tuple):
        return False
    return not any(isinstance(item, ast.Starred) for item in assignment.value.elts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="+", type=Path)
    violations = [
        f"{file}:{node.lineno}: assign one variable on each line"
        for file in parser.parse_args().files
        for node in ast.walk(ast.parse(file.read_bytes(), file))
        if isinstance(node, ast.Assign) and is_packed(node)
    ]
    if violations:
        sys.exit("\n".join(violations))


if __name__ == "__main__":
    main()
