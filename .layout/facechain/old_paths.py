"""An import hook that keeps the module paths and names of earlier releases working.

The tables in `moves` map old paths to new ones. Importing an old path returns the same module object as the
new path, never a copy.
"""

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any, Final

from .moves import DISSOLVED, FOLDERS, MOVED, PARTED, RENAMED

_ROOT: Final = f"{__package__}."


def new_path(path: str) -> str | None:
    """Return the current path of a moved module, or None if it has not moved. Both paths omit `facechain.`."""
    head, tail = path, ""
    while head:
        if head in MOVED:
            return MOVED[head] + tail
        head, _, last = head.rpartition(".")
        tail = f".{last}{tail}"
    return None


def _add_old_names(module: ModuleType) -> None:
    """Give a module a `__getattr__` that resolves its old names in `RENAMED`. Each is imported on first use."""
    old_names = RENAMED.get(module.__name__.removeprefix(_ROOT), {})
    own_lookup = vars(module).get("__getattr__")

    def find(name: str) -> Any:
        if name in old_names:
            path, _, new = old_names[name].rpartition(":")
            return getattr(import_module(_ROOT + path) if path else module, new)
        if name == "__all__":  # for `from module import *`
            return [*(own for own in vars(module) if own[0] != "_"), *old_names]
        if own_lookup is not None:
            return own_lookup(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    if old_names:
        vars(module)["__getattr__"] = find


class _WithOldNames(SourceFileLoader):
    """Loads a module that is still at its old path, but in which some names were renamed or moved away."""

    def exec_module(self, module: ModuleType) -> None:
        """Execute the module, then make its old names available."""
        vars(module).pop("__getattr__", None)  # left over if the module is being reloaded
        super().exec_module(module)
        _add_old_names(module)


class OldPaths:
    """A meta path finder and loader that imports modules by the paths that they had in earlier releases."""

    @staticmethod
    def find_spec(name: str, _path: Sequence[str] | None = None, _target: object = None) -> ModuleSpec | None:
        """Return the spec for an old path or a module with renamed names. Return None for any other module."""
        if not name.startswith(_ROOT):
            return None
        path = name.removeprefix(_ROOT)
        if path in DISSOLVED:
            return ModuleSpec(name, OldPaths, is_package=True)  # type: ignore[arg-type]
        if path in RENAMED and path not in PARTED:
            spec = PathFinder.find_spec(name, _path)
            if spec is not None and isinstance(spec.loader, SourceFileLoader):
                spec.loader = _WithOldNames(name, spec.loader.path)
            return spec
        if path not in PARTED:
            new = new_path(path)
            if new is None:
                return None
            from importlib.util import find_spec  # noqa: PLC0415 - slow, and needed only for old paths

            if find_spec(_ROOT + new) is None:
                return None
        return ModuleSpec(name, OldPaths)  # type: ignore[arg-type]

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """Return None, so that the import system creates an empty module."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """Replace the empty module with the moved one. If the old module was split, copy in the names of its parts."""
        path = module.__name__.removeprefix(_ROOT)
        if (new := new_path(path)) is not None:
            sys.modules[module.__name__] = import_module(_ROOT + new)
            return
        for part in PARTED.get(path, ()):
            names = vars(import_module(_ROOT + part))
            vars(module).update({name: value for name, value in names.items() if name[0] != "_"})
        _add_old_names(module)

    @staticmethod
    def get_code(name: str) -> CodeType:
        """Return the code that `python -m OLD_PATH` runs, which runs the module at its new path."""
        new = new_path(name.removeprefix(_ROOT))
        program = f"import runpy; runpy.run_module({_ROOT + str(new)!r}, run_name='__main__', alter_sys=True)"
        return compile(program, f"<{name}>", "exec")


def names_of(package: str) -> Callable[[str], Any]:
    """Return a `__getattr__` for a package that used to be a single module, so that it keeps that module's names."""
    module = _ROOT + FOLDERS[package.removeprefix(_ROOT)]

    def find(name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return getattr(import_module(module), name)

    return find


def install() -> None:
    """Put the hook first in `sys.meta_path`. Otherwise a moved package would load its submodules a second time."""
    if OldPaths not in sys.meta_path:
        sys.meta_path.insert(0, OldPaths)
