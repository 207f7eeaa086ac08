"""
Runs the examples in the client's docstrings, on a node of their own.

An example is the indented block at the end of a docstring. It starts with an empty node, a client `repram` and its
`queue`. The comment after each `print` is the expected output.
"""

import ast
import asyncio
import inspect
import re
import textwrap
import threading
import unittest

import repram
from repram import connect, connect_async
from support import URLS, result

QUEUE = "thumbnails"


def public_functions():
    """Returns the exported functions, and the public methods of the exported classes, by their qualified names."""
    functions = []
    for export in (getattr(repram, name) for name in repram.__all__):
        if inspect.isfunction(export):
            functions.append(export)
        elif inspect.isclass(export):
            methods = inspect.getmembers(export, inspect.isfunction)
            functions += [method for name, method in methods if not name.startswith("_")]
    return {function.__qualname__: function for function in functions}


def example_of(function):
    block = re.search(r"\n\n( {4}.*(?:\n+ {4}.*)*)\Z", inspect.getdoc(function) or "")
    return textwrap.dedent(block[1]) if block else ""


async def output_of(example, client):
    lines = []
    names = {
        "repram": client,
        "queue": client.queue(QUEUE),
        "print": lambda *values: lines.append(" ".join(map(str, values))),
        # The URLs in an example aren't ours.
        "connect": lambda _: connect(URLS),
        "connect_async": lambda _: connect_async(URLS),
        "NewTask": repram.NewTask,
        "asyncio": asyncio,
        "threading": threading,
    }
    try:
        await result(eval(compile(example, "example", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names))
    finally:
        await result(client.close())
    return lines


def empty_node():
    with connect(URLS) as client:
        client.delete_many(list(client.keys()))
        client.queue(QUEUE).clear()


class Examples(unittest.TestCase):
    def test_every_public_method_has_an_example_that_prints_what_it_says(self):
        functions = public_functions()
        self.assertLessEqual({"connect", "Repram.put", "AsyncQueue.work", "Task.done"}, set(functions))
        for name, function in functions.items():
            with self.subTest(name):
                example = example_of(function)
                self.assertIn(f"{function.__name__}(", example)
                empty_node()
                client = connect_async(URLS) if name.startswith("Async") else connect(URLS)
                self.assertEqual(asyncio.run(output_of(example, client)), re.findall(r"print\(.*  # (.*)", example))
