"""List the changes that mutmut makes to a module, and apply one to the imported module.

A change replaces the code inside the function object. It therefore also reaches callers that imported the function
by name or keep it in a table, and it works for properties and cached functions, which `mutmut run` skips.
"""

import ast
import difflib
import inspect
import random
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from types import ModuleType
from typing import Any, cast

import libcst
from mutmut.mutation.file_mutation import Mutation, create_mutations

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutant:
    """One change to one function."""

    number: int
    """The position among all mutants of the module."""
    function: str
    lines: range
    """The lines of the changed statement. Only a test that runs one of them can notice the change."""
    mutation: Mutation

    def source(self, *, changed: bool) -> str:
        """Return the function's source, with or without the change."""
        node = cast("Any", self.mutation.contained_by_top_level_function)
        if changed:
            node = node.deep_replace(self.mutation.original_node, self.mutation.mutated_node)
        return libcst.Module([node]).code

    def describe(self) -> dict[str, Any]:
        """Return the change as the results record it. Its lines are stripped, and joined by a space."""
        before, after = (self.source(changed=changed).splitlines() for changed in (False, True))
        lines = list(difflib.unified_diff(before, after))[2:]
        was, becomes = (" ".join(line[1:].strip() for line in lines if line[0] == sign) for sign in "-+")
        return {"number": self.number, "function": self.function, "was": was, "becomes": becomes}


def list_mutants(source: str) -> list[Mutant]:
    """Return the mutants of a module's functions and methods, in the order of the source."""
    tree, lines = ast.parse(source), source.split("\n")
    functions = [(node.name, node) for node in tree.body if isinstance(node, FUNCTIONS)]
    for owner in (node for node in tree.body if isinstance(node, ast.ClassDef)):
        functions += [
            (f"{owner.name}.{node.name}", node) for node in owner.body if isinstance(node, FUNCTIONS)
        ]
    places: dict[int, tuple[str, range]] = {}
    for name, function in functions:
        for decorator in function.decorator_list:  # mutmut skips a function that has one
            for line in _lines(decorator):
                lines[line - 1] = ""
        for node in ast.walk(function):  # inner statements come later, and take precedence
            if isinstance(node, ast.stmt):
                places |= dict.fromkeys(_lines(node), (name, _lines(node)))
    mutants: list[Mutant] = []
    for mutation in create_mutations("module.py", "\n".join(lines))[1]:
        if mutation.source_span and (place := places.get(mutation.source_span.start_line)):
            mutants.append(Mutant(number=len(mutants), function=place[0], lines=place[1], mutation=mutation))
    return mutants


def _lines(node: ast.stmt | ast.expr) -> range:
    return range(node.lineno, (node.end_lineno or node.lineno) + 1)


def draw_sample(mutants: Sequence[Mutant], *, size: int | None, seed: int) -> list[Mutant]:
    """Return `size` mutants, or all for None. With the same seed, a larger sample includes a smaller one."""
    shuffled = random.Random(seed).sample(mutants, len(mutants))
    return sorted(shuffled[:size], key=lambda mutant: mutant.number)


def replace_function(module: ModuleType, name: str, source: str) -> None:
    """Give the function or method `name` of an imported module the code and the defaults in `source`."""
    target: Any = module
    for part in name.split("."):
        target = vars(target)[part]
    if isinstance(target, property):
        target = target.fget
    elif isinstance(target, cached_property):
        target = target.func
    target = inspect.unwrap(target)
    function = cast("ast.FunctionDef", ast.parse(source).body[0])
    if (
        target.__closure__
    ):  # the new code must use the cell of `super()`, even if the change removed that call
        function.body += ast.parse("__class__").body
    tree = ast.parse("from __future__ import annotations\nclass Owner: ...")
    cast("ast.ClassDef", tree.body[1]).body = [function]
    names = dict(vars(module))
    exec(compile(tree, "<mutant>", "exec"), names)
    for attribute in ("__code__", "__defaults__", "__kwdefaults__"):
        setattr(target, attribute, getattr(getattr(names["Owner"], function.name), attribute))


def clear_caches(module: ModuleType) -> None:
    """Empty the caches of a module's own functions, which would otherwise answer in place of a mutant."""
    for value in vars(module).values():
        if hasattr(value, "cache_clear") and value.__module__ == module.__name__:
            value.cache_clear()
