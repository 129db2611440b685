"""Where the modules of earlier releases are now, so that programs which import them by their old paths go on working.

It applies the tables in `moves` to the import system. An old path gives the very module that lies at the new one, never a copy.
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
    """Return where the module of an old path is, both without `facechain.`; None when it did not move."""
    head, tail = path, ""
    while head:
        if head in MOVED:
            return MOVED[head] + tail
        head, _, last = head.rpartition(".")
        tail = f".{last}{tail}"
    return None


def _add_old_names(module: ModuleType) -> None:
    """Let a module answer to its names in `RENAMED`. They are looked up on use, so they cost no import."""
    old_names = RENAMED.get(module.__name__.removeprefix(_ROOT), {})
    own_lookup = vars(module).get("__getattr__")

    def find(name: str) -> Any:
        if name in old_names:
            path, _, new = old_names[name].rpartition(":")
            return getattr(import_module(_ROOT + path) if path else module, new)
        if name == "__all__":  # `import *` asks for it
            return [*(own for own in vars(module) if own[0] != "_"), *old_names]
        if own_lookup is not None:
            return own_lookup(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    if old_names:
        vars(module)["__getattr__"] = find


class _WithOldNames(SourceFileLoader):
    """Loads a module that still exists but has lost some of its names."""

    def exec_module(self, module: ModuleType) -> None:
        """Run the module, then add the names."""
        vars(module).pop("__getattr__", None)  # left by the run before a reload
        super().exec_module(module)
        _add_old_names(module)


class OldPaths:
    """Finds modules by their old paths: a finder and loader of the import system."""

    @staticmethod
    def find_spec(name: str, _path: Sequence[str] | None = None, _target: object = None) -> ModuleSpec | None:
        """Return how to load an old path; None for everything else, also for what is not at the new path."""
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
            from importlib.util import find_spec  # noqa: PLC0415 - only users of old paths wait for it

            if find_spec(_ROOT + new) is None:
                return None
        return ModuleSpec(name, OldPaths)  # type: ignore[arg-type]

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """Leave it to the import system to make an empty module."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """Put the module at the new path in the place of the empty one, or fill it with the names of several."""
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
        """Return what `python -m` runs for an old path."""
        new = new_path(name.removeprefix(_ROOT))
        program = f"import runpy; runpy.run_module({_ROOT + str(new)!r}, run_name='__main__', alter_sys=True)"
        return compile(program, f"<{name}>", "exec")


def names_of(package: str) -> Callable[[str], Any]:
    """Return a `__getattr__` for a package of `FOLDERS`, which has the names of the module that it was."""
    module = _ROOT + FOLDERS[package.removeprefix(_ROOT)]

    def find(name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return getattr(import_module(module), name)

    return find


def install() -> None:
    """Let the import system ask here first; a package of an old path would else load its modules twice."""
    if OldPaths not in sys.meta_path:
        sys.meta_path.insert(0, OldPaths)
