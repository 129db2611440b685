"""What programs import: the documented packages with their public names and the parameters of what can be called."""

import importlib
import inspect
from annotationlib import Format
from typing import Any

from released.surface.calls import lost_calls
from released.surface.losses import PACKAGE, Entries, Losses


def signature(owner: Any, name: str) -> str | None:
    """Return a callable's parameters as its caller sees them, as in `(path, *, seed=…)`; None for all else."""
    value: Any = getattr(owner, name, None)
    if inspect.isclass(value):
        maker = next(base for base in value.__mro__ if {"__init__", "__new__"} & vars(base).keys())
        is_callable = maker.__module__.startswith(PACKAGE) and not hasattr(value, "__members__")
    else:
        is_callable = inspect.isfunction(value) or inspect.ismethod(value) or hasattr(value, "__wrapped__")
    if not is_callable:
        return None
    given = list(inspect.signature(value, annotation_format=Format.STRING).parameters.values())
    if inspect.isclass(owner) and inspect.isfunction(inspect.getattr_static(owner, name)):
        del given[0]  # self
    plain = [item.replace(annotation=item.empty) for item in given]
    plain = [item if item.default is item.empty else item.replace(default=...) for item in plain]
    return str(inspect.Signature(plain)).replace("Ellipsis", "…")


def compare_modules(recorded: Entries, losses: Losses) -> list[str]:
    """Import every recorded module; return those that want something that is not installed."""
    skipped = []
    for path, names in recorded.items():
        try:
            module = importlib.import_module(path)
        except Exception as error:  # noqa: BLE001 - whatever it is, a program that imports the module has it, too
            if isinstance(error, ModuleNotFoundError) and not str(error.name).startswith(PACKAGE):
                skipped.append(f"{path} ({error.name})")
            else:
                losses["modules"].append(f"{path}: {type(error).__name__}: {error}")
            continue
        for name, old in names.items():
            outer, _, inner = name.rpartition(".")
            owner = getattr(module, outer, None) if outer else module
            if owner is None:
                continue  # the class itself is named
            # dir() also lists the descriptors that answer only for an instance.
            members = (*dir(owner), *getattr(owner, "__dataclass_fields__", {})) if outer else ()
            if not hasattr(owner, inner) and inner not in members:
                losses["names"].append(f"{path}.{name}: gone")
            elif old and (new := signature(owner, inner)):
                losses["parameters"] += [f"{path}.{name}, {text}" for text in lost_calls(old, new)]
    return skipped
