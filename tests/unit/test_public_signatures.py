"""`inspect.signature` works for every public name, because `help`, mocks and web frameworks call it.

It evaluates annotations, so it fails for a name that is imported only under `TYPE_CHECKING`. A module with such an
annotation on a public name needs `from __future__ import annotations`.
"""

import inspect

from released.surface.declared import members, reachable_types
from support.declared_api import declared


def public_callables():
    """Yield the exported functions and classes, the types that they take and return, and the methods of both."""
    exported = list(declared().values())
    for value in (*exported, *reachable_types(filter(callable, exported))):
        if inspect.isfunction(value):
            yield value
        elif inspect.isclass(value):
            yield value.__init__
            for name in members(value):
                member = getattr(value, name, None)
                member = getattr(member, "fget", None) or getattr(member, "func", member)
                if inspect.isfunction(member) or inspect.ismethod(member):
                    yield member


def test_every_public_name_has_a_signature():
    failures = {}
    functions = set(public_callables())
    for function in functions:
        try:
            inspect.signature(function)
        except NameError as error:
            failures[f"{function.__module__}.{function.__qualname__}"] = str(error)
    assert len(functions) > 250
    assert failures == {}
