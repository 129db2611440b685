"""Describes the public Python API in Markdown, with the signatures and docstrings that its source files have."""

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from itertools import zip_longest
from typing import Final

PACKAGES: Final = (
    "facechain.client",
    "facechain.media.marks",
    "facechain.media.anonymization",
    "facechain.gan",
)
SIGNATURE_COLUMNS: Final = 96
SECTION: Final = re.compile(
    r"^(Args|Attributes|Returns|Yields|Raises):\n((?: {4}.*(?:\n|\Z))+)", re.MULTILINE
)
"""A section of a docstring in Google's style: its title and its indented entries."""
CODE: Final = re.compile(r"(``.+?``|`[^`]+`|(?<=\n\n)(?: {4}.*(?:\n|\Z))+)")
"""Inline code or an indented block, in which Markdown takes every character literally."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


def python_api() -> Iterator[str]:
    """Yield a section for each public package, with an entry for each name that it exports."""
    for package in map(import_module, PACKAGES):
        names = sorted(package.__all__, key=str.lower)
        yield f"\n## `{package.__name__}`\n"
        yield " ·\n".join(f"[`{name}`](#{name.lower()})" for name in names)
        for name in names:
            yield f"\n### `{name}`\n"
            value = getattr(package, name)
            if inspect.isclass(value):
                yield from _class(value)
            else:
                node, text = _members(_parsed(value.__module__))[name]
                yield _function(node, text) if isinstance(node, Function) else _docstring(text)


def as_markdown(text: str) -> str:
    """Escape the characters that Markdown would take for emphasis or HTML, except inside code."""
    parts = CODE.split(text)
    parts[::2] = (re.sub(r"([*<])", r"\\\1", part) for part in parts[::2])
    return "".join(parts)


def _class(kind: type) -> Iterator[str]:
    """Yield a class with its fields and methods, including those of base classes that have no entry."""
    exported = {name for package in PACKAGES for name in import_module(package).__all__}
    bases = [base.__name__ for base in kind.__bases__ if base.__name__ in exported]
    members = {}
    listed = {ancestor for base in kind.__bases__ if base.__name__ in bases for ancestor in base.__mro__}
    for base in kind.__mro__:
        if base in listed or not base.__module__.startswith("facechain."):
            continue
        members = _members(_members(_parsed(base.__module__))[base.__name__][0]) | members
    members |= {name: _blocking(kind, name) for name, (node, _) in members.items() if _is_blocking(node)}
    title = f"class {kind.__name__}"
    if "__init__" in members:
        title = _signature(title, members["__init__"][0])
    yield f"```python\n{title}\n```\n"
    yield from (f"Subclass of [`{base}`](#{base.lower()}).\n" for base in bases)
    yield _docstring(_members(_parsed(kind.__module__))[kind.__name__][1])
    public = {name: member for name, member in members.items() if not name.startswith("_")}
    methods = {name: member for name, member in public.items() if _is_method(member[0])}
    if fields := [_field(name, *member) for name, member in public.items() if name not in methods]:
        yield "\nMembers:\n\n" + "\n".join(fields)
    for name, (node, text) in methods.items():
        if text or not node.decorator_list:  # leaves out the class methods that parse a node's answers
            yield f"\n#### `{kind.__name__}.{name}`\n\n{_function(node, text)}"


def _is_blocking(node: ast.stmt) -> bool:
    return isinstance(node, ast.Assign) and ast.unparse(node.value).startswith("blocking(")


def _blocking(kind: type, name: str) -> tuple[ast.stmt, str]:
    """Return the signature and summary of a method that `blocking` made from an asynchronous client's method."""
    original = getattr(kind, name)  # has the module and the qualified name of the asynchronous method
    owner = original.__qualname__.partition(".")[0]
    node, text = _members(_members(_parsed(original.__module__))[owner][0])[name]
    return ast.FunctionDef(**vars(node)), f"{text.splitlines()[0]} See `{owner}.{name}`."


def _is_method(node: ast.stmt) -> bool:
    return isinstance(node, Function) and not any(
        ast.unparse(decorator).endswith("property") for decorator in node.decorator_list
    )


def _field(name: str, node: ast.stmt, text: str) -> str:
    code = f"{name}: {ast.unparse(node.returns)}" if isinstance(node, Function) else ast.unparse(node)
    code = code.removeprefix("self.").removesuffix(" = field(repr=False)")
    about = textwrap.indent(_docstring(text), "  ").strip()
    return f"- `{code}`" + (f": {about}" if about else "")


def _function(node: Function, text: str) -> str:
    keyword = "async def" if isinstance(node, ast.AsyncFunctionDef) else "def"
    decorators = "".join(f"@{ast.unparse(decorator)}\n" for decorator in node.decorator_list)
    signature = _signature(f"{keyword} {node.name}", node, f" -> {ast.unparse(node.returns)}")
    return f"```python\n{decorators}{signature}\n```\n\n{_docstring(text)}".strip()


def _signature(start: str, node: Function, end: str = "") -> str:
    """Return a signature on one line if it fits, and otherwise with one parameter on each line."""
    parameters = [""]
    for piece in ast.unparse(node.args).split(", "):
        is_open = sum(map(parameters[-1].count, "([{")) > sum(map(parameters[-1].count, ")]}"))
        parameters.append(f"{parameters.pop()}, {piece}" if is_open else piece)
    parameters = [item.replace("=", " = ", 1) for item in parameters if item not in {"", "self", "cls"}]
    line = f"{start}({', '.join(parameters)}){end}"
    if len(line) <= SIGNATURE_COLUMNS:
        return line
    return f"{start}(\n" + "".join(f"    {parameter},\n" for parameter in parameters) + f"){end}"


def _docstring(text: str) -> str:
    """Return a docstring as Markdown, with each of its sections as a list."""

    def as_list(section: re.Match[str]) -> str:
        entries = re.split(r"\n(?! )", textwrap.dedent(section[2]).strip())
        if section[1] in {"Returns", "Yields"}:
            return f"{section[1]}: {' '.join(section[2].split())}\n"
        items = (re.sub(r"^([*\w, ]+):", r"`\1`:", " ".join(entry.split())) for entry in entries)
        return f"{section[1]}:\n\n" + "".join(f"- {item}\n" for item in items)

    return as_markdown(SECTION.sub(as_list, text)).strip()


def _members(parent: ast.Module | ast.ClassDef | Function) -> dict[str, tuple[ast.stmt, str]]:
    """Return what a module or class defines, by name, each with its docstring.

    The attributes that a constructor sets count only if they have a docstring, and are given without their value.
    """
    found = {}
    for node, following in zip_longest(parent.body, parent.body[1:]):
        if isinstance(node, ast.ClassDef | Function):
            if any(ast.unparse(decorator).endswith(".setter") for decorator in node.decorator_list):
                continue
            found[node.name] = (node, ast.get_docstring(node) or "")
            if node.name == "__init__":
                found |= {name: member for name, member in _members(node).items() if member[1]}
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            is_documented = isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
            found[ast.unparse(target).removeprefix("self.")] = (
                ast.Expr(target) if isinstance(parent, Function) else node,
                inspect.cleandoc(following.value.value) if is_documented else "",
            )
    return found


@cache
def _parsed(module: str) -> ast.Module:
    return ast.parse(inspect.getsource(import_module(module)))
