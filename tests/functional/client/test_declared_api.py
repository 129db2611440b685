"""Every result and error of the declared API can be sent to another process, and prints briefly in a notebook.
Results can also be logged as JSON.

The classes are taken from the packages' exports, so a new one is tested without a change here.
"""

import copy
import dataclasses
import inspect
import json
import pickle
from annotationlib import type_repr
from collections.abc import Mapping
from enum import Enum

import pytest

from facechain.client import LedgerKey
from facechain.consensus.base.steps import Command, Step, StepKind
from support.api_thread import ApiThread
from support.chain import make_genesis
from support.declared_api import declared_classes, error_classes, reachable, real_results
from support.submitting import PAST_MS

REPR_CHARACTERS_MAX = 350
COPIERS = (copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value)))
ADVICE = Step("run ", Command("facechain doctor"), kind=StepKind.REPEATS)


def sample_of(annotation):
    """Return a value for a field or parameter. A collection is as large as that of a real batch."""
    name = (
        annotation if isinstance(annotation, str) else type_repr(annotation).removeprefix("collections.abc.")
    )
    if name.startswith(("tuple", "list", "frozenset")):
        return ("name",) * 1_000
    if name.startswith(("Mapping", "dict")):
        return dict.fromkeys(map(str, range(1_000)))
    return {"int": 404, "float": 1.5, "bool": True, "bytes": b"h" * 32}.get(name.partition(" |")[0], "text")


def invented_result(kind):
    result = object.__new__(kind)
    for field in dataclasses.fields(kind):
        object.__setattr__(result, field.name, sample_of(field.type))
    return result


def invented_error(kind):
    parameters = list(inspect.signature(kind.__init__).parameters.values())[1:]
    error = kind(**{item.name: sample_of(item.annotation) for item in parameters})
    error.advice = ADVICE
    error.add_note("a note")
    return error


def content(value):
    """Return what must be equal in a copy. Errors and plain objects are otherwise compared by identity."""
    if isinstance(value, BaseException):
        steps = [(step, step.commands, step.kind) for step in value.steps]
        return type(value), str(value), value.args, vars(value), steps
    if dataclasses.is_dataclass(value):
        return type(value), [content(getattr(value, field.name)) for field in dataclasses.fields(value)]
    if type(value).__module__.startswith("facechain.") and type(value).__bases__ == (object,):
        return type(value), content(value.__getstate__())
    if isinstance(value, Mapping):
        return {key: content(item) for key, item in value.items()}
    return list(map(content, value)) if isinstance(value, tuple | list) else value


def can_be_logged(value):
    try:
        json.dumps(dataclasses.asdict(value) if dataclasses.is_dataclass(value) else value, default=str)
    except TypeError:
        return False
    return True


def values_of_every_class(server, folder):
    """Return the results of real calls, and an invented value of each class that those did not give."""
    real = real_results(server, folder)
    seen, declared = set(map(type, reachable(real))), declared_classes()
    values = [value for value in reachable(real) if type(value) in declared]
    for kind in declared:
        if issubclass(kind, Enum):
            values += kind
        elif dataclasses.is_dataclass(kind) and kind not in {*seen, LedgerKey}:
            values.append(invented_result(kind))
    return [*values, *map(invented_error, error_classes())]


def test_results_and_errors_can_be_copied_logged_and_printed_briefly(tmp_path):
    pytest.importorskip("c2pa")
    pytest.importorskip("cv2")
    genesis = make_genesis(version=3, heartbeat_ms=0, time_ms=PAST_MS)
    with ApiThread(genesis, objects=tmp_path / "objects") as server:
        server.node.blocks_after_submit = 1
        values = values_of_every_class(server, tmp_path)
    for value in values:
        for copier in COPIERS:
            assert content(copier(value)) == content(value), type(value)
    assert {type(value).__name__ for value in values if not can_be_logged(value)} == set()
    too_long = {type(value).__name__ for value in values if len(repr(value)) > REPR_CHARACTERS_MAX}
    assert too_long == set()
