"""The declared Python API: the names that its packages export, and the types that these names take and return.

Such a type has no declared path, so it may move or be renamed. Its public members must stay.
"""

import ast
import importlib
import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from importlib.util import resolve_name
from types import MethodDescriptorType
from typing import Any, NamedTuple

from released.surface.calls import lost_calls
from released.surface.losses import PACKAGE, Entries, Losses
from released.surface.modules import signature


class Member(NamedTuple):
    module: str
    """The module in which the names of its annotations are resolved."""
    definition: Any
    """A function, a property, a value, or the text of an annotation."""


def is_ours(value: Any) -> bool:
    return str(getattr(value, "__module__", "")).startswith(f"{PACKAGE}.")


def members(cls: type) -> dict[str, Member]:
    """Return the public members of a class, including those that it inherits from our classes."""
    return {
        name: Member(base.__module__, definition)
        for base in filter(is_ours, reversed(cls.__mro__))
        for name, definition in (vars(base) | get_annotations(base, format=Format.STRING)).items()
        if name[0] != "_" and not isinstance(definition, MethodDescriptorType)
    }


@cache
def bindings(path: str) -> dict[str, Member]:
    """Map a module's imported names and type aliases to what they stand for, even under `TYPE_CHECKING`."""
    module, bound = importlib.import_module(path), {}
    statements: list[ast.stmt] = ast.parse(inspect.getsource(module)).body
    for statement in statements:  # grows on the way
        match statement:
            case ast.If():
                statements += [*statement.body, *statement.orelse]
            case ast.ImportFrom():
                origin = resolve_name("." * statement.level + (statement.module or ""), module.__package__)
                if origin.startswith(PACKAGE):
                    bound |= {item.asname or item.name: Member(origin, item.name) for item in statement.names}
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value) if value:
                bound[name] = Member(path, ast.unparse(value))
            case ast.TypeAlias(ast.Name(name), _, value):
                bound[name] = Member(path, ast.unparse(value))
    return bound


def annotated_types(member: Member) -> Iterator[type]:
    """Yield our classes that the annotations of a member name, directly or through aliases."""
    path, item = member
    item = getattr(item, "fget", None) or getattr(item, "func", None) or getattr(item, "__func__", item)
    texts = get_annotations(item, format=Format.STRING).values() if inspect.isfunction(item) else [item]
    pending = [Member(path, text) for text in texts if isinstance(text, str)]
    for path, text in pending:  # grows on the way
        for name in re.findall(r"\w+", text):
            value = vars(importlib.import_module(path)).get(name)
            if inspect.isclass(value):
                yield from filter(is_ours, [value])
            elif (target := bindings(path).get(name)) and target not in pending:
                pending.append(target)


def exports(path: str) -> dict[str, Any]:
    module = importlib.import_module(path)
    names = [name for name in getattr(module, "__all__", dir(module)) if name[0] != "_"]
    return {name: value for name in names if is_ours(value := getattr(module, name))}


def reachable_types(exported: Iterable[Any]) -> list[type]:
    """Return the types that exported names take and return, and the types of their attributes in turn."""
    starts = []
    for value in exported:
        is_class = inspect.isclass(value)
        starts.append(Member(value.__module__, value.__init__ if is_class else value))
        starts += members(value).values() if is_class else ()
    reached = list(dict.fromkeys(cls for member in starts for cls in annotated_types(member)))
    for cls in reached:  # grows on the way
        attributes = [member for name, member in members(cls).items() if not signature(cls, name)]
        held = dict.fromkeys(other for member in attributes for other in annotated_types(member))
        reached += [other for other in held if other not in reached]
    return reached


def read_declared(packages: Sequence[str]) -> tuple[Entries, Entries]:
    """Return the `modules` and `types` of a record. A second type with the same name is called `Name 2`."""
    modules: Entries = {path: {} for path in packages}
    exported = []
    for path, names in modules.items():
        for name, value in exports(path).items():
            exported.append(value)
            names[name] = signature(importlib.import_module(path), name)
            if inspect.isclass(value):
                names |= {f"{name}.{key}": signature(value, key) for key in members(value)}
    types: Entries = {}
    for cls in sorted(reachable_types(exported), key=lambda cls: cls.__name__):
        if cls not in exported:
            earlier = sum(name.split()[0] == cls.__name__ for name in types)
            # Without a path to the class, a program cannot call its constructor or its class methods.
            types[f"{cls.__name__} {earlier + 1}" if earlier else cls.__name__] = {
                key: signature(cls, key)
                for key, member in members(cls).items()
                if not isinstance(member.definition, classmethod | staticmethod)
            }
    return modules, types


def lost_members(recorded: Entries, cls: type) -> list[tuple[str, str]]:
    """Return what a class lacks of a recorded type, as pairs of group and text."""
    lost, present = [], members(cls)
    for name, old in recorded.items():
        if name not in present:
            lost.append(("names", f"{name}: gone"))
        elif old and (new := signature(cls, name)):
            lost += [("parameters", f"{name}, {text}") for text in lost_calls(old, new)]
    return lost


def compare_types(recorded: Entries, packages: Iterable[str], losses: Losses) -> None:
    """Compare each recorded type with the best fit of that name. If the name is gone, any type may replace it."""
    exported = [value for path in packages for value in exports(path).values()]
    present = [*reachable_types(exported), *filter(inspect.isclass, exported)]
    for name, was in recorded.items():
        namesakes = [lost_members(was, cls) for cls in present if cls.__name__ == name.split()[0]]
        for group, text in min(namesakes, key=len, default=()):
            losses[group].append(f"type {name}.{text}")
        if not namesakes and all(lost_members(was, cls) for cls in present):
            losses["names"].append(f"type {name}: gone")
