"""Lets the processes of one test run share the bytecode of the methods that `dataclasses` generates.

Python caches the bytecode of modules, but compiles these methods again in every process. That takes a fifth of a
node's start. `tests/conftest.py` puts this folder on PYTHONPATH, where Python finds this file at start-up, and names
an empty folder for the cache in DATACLASS_CACHE.
"""

import dataclasses
import marshal
import os
from contextlib import suppress
from importlib.util import source_hash
from types import CodeType

FOLDER = os.environ.get("DATACLASS_CACHE")


def compiled(source: str) -> CodeType:
    path = f"{FOLDER}/{source_hash(source.encode()).hex()}"  # the hash depends on the version of Python, too
    with suppress(OSError, EOFError), open(path, "rb", buffering=0) as file:  # noqa: PTH123 - pathlib is slow
        return marshal.loads(file.read())  # raises EOFError if the writer has not finished
    code = compile(source, "<string>", "exec")
    with suppress(OSError), open(path, "xb") as file:  # noqa: PTH123
        marshal.dump(code, file)
    return code


if FOLDER:
    dataclasses.exec = lambda source, *namespaces: exec(compiled(source), *namespaces)
