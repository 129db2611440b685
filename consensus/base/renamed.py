"""Decorators that keep the released names of renamed parameters, attributes and methods working.

Each takes `old_name="new_name"` pairs. Renamed modules and module-level names are listed in `facechain.moves`.
The fields of a released dataclass are never renamed, because `asdict`, `replace` and subclasses depend on their
names. Such a class has a property with the usual name instead.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar, cast

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])
ClassT = TypeVar("ClassT", bound=type)


def old_keywords(**new_names: str) -> Callable[[FunctionT], FunctionT]:
    """Let a function take renamed parameters by their old keywords too.

    `inspect.signature` keeps reporting the released names, for programs that bind their arguments with it.
    A coroutine function stays one, because `mock.patch` and task frameworks check for that.
    """
    old_names = {new: old for old, new in new_names.items()}

    def decorate(function: FunctionT) -> FunctionT:
        def call(*args: Any, **keywords: Any) -> Any:
            renamed = {new: keywords.pop(old) for old, new in new_names.items() if old in keywords}
            return function(*args, **keywords, **renamed)

        async def call_and_wait(*args: Any, **keywords: Any) -> Any:
            return await call(*args, **keywords)

        wrapper = wraps(function)(call_and_wait if inspect.iscoroutinefunction(function) else call)
        signature = inspect.signature(function)
        released = [
            item.replace(name=old_names.get(name, name)) for name, item in signature.parameters.items()
        ]
        vars(wrapper)["__signature__"] = signature.replace(parameters=released)
        return cast("FunctionT", wrapper)

    return decorate


def old_attributes(**new_names: str) -> Callable[[ClassT], ClassT]:
    """Let callers read and set a class's renamed instance attributes by their old names too."""

    def forward(new: str) -> property:
        return property(lambda self: getattr(self, new), lambda self, value: setattr(self, new, value))

    def decorate(cls: ClassT) -> ClassT:
        for old, new in new_names.items():
            setattr(cls, old, forward(new))
        return cls

    return decorate


def old_methods(**new_names: str) -> Callable[[ClassT], ClassT]:
    """Give a class's renamed methods or properties their old names too. A subclass may override either name."""

    def give_both_names(cls: type) -> None:
        for names in new_names.items():
            nearest = next(vars(base) for base in cls.__mro__ if vars(base).keys() & names)
            defined = nearest.keys() & names
            if len(defined) == 1:
                method = nearest[defined.pop()]
                for name in names:
                    setattr(cls, name, method)

    def decorate(cls: ClassT) -> ClassT:
        base: Any = cls

        def init_subclass(subclass: type, /, **options: Any) -> None:
            super(base, subclass).__init_subclass__(**options)
            give_both_names(subclass)

        give_both_names(cls)
        base.__init_subclass__ = classmethod(init_subclass)
        return cls

    return decorate
