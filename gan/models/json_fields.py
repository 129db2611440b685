"""Change the fields of a configuration as decoded JSON, and check them against its dataclass."""

import dataclasses
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, get_type_hints

from facechain.consensus.base.bounded_json import parse_json
from facechain.gan.base.errors import ConfigError


def parse_fields(kind: type, text: str) -> dict[str, Any]:
    """Parse a JSON object into the constructor arguments of the dataclass `kind`, or raise `ConfigError`."""
    try:
        loaded: object = parse_json(text)
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"the configuration is not JSON: {error}") from error
    return read_fields(kind, loaded)


def read_fields(kind: type, loaded: object) -> dict[str, Any]:
    """Validate decoded JSON against the dataclass `kind`, and return the arguments for its constructor.

    Raises:
        ConfigError: a field is unknown, missing, or of another type.
    """
    if not isinstance(loaded, Mapping):
        raise ConfigError(f"{kind.__name__} must be an object, not {type(loaded).__name__}")
    hints = get_type_hints(kind)
    optional = {item.name for item in dataclasses.fields(kind) if item.default is not dataclasses.MISSING}
    unknown = sorted(set(loaded) - set(hints))
    missing = sorted(set(hints) - set(loaded) - optional)
    if unknown or missing:
        raise ConfigError(f"wrong fields in {kind.__name__}: unknown {unknown!s:.300}, missing {missing}")
    return {name: _value(name, hints[name], loaded[name]) for name in hints if name in loaded}


def _value(name: str, hint: object, value: object) -> object:
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return hint(**read_fields(hint, value))
    if isinstance(hint, type) and issubclass(hint, StrEnum):
        try:
            return hint(str(value))
        except ValueError as error:
            raise ConfigError(f"{name} must be one of {', '.join(hint)}, not {value!r:.80}") from error
    if hint in (bool, int, str):
        if type(value) is not hint:
            raise ConfigError(f"{name} must be of type {hint.__name__}, not {value!r:.80}")
        return value
    if hint is float:
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise ConfigError(f"{name} must be a number, not {value!r:.80}")
        return float(value)
    if not isinstance(value, list) or not all(type(item) is int for item in value):
        raise ConfigError(f"{name} must be a list of integers, not {value!r:.80}")
    return tuple(value)


def assign_field(fields: dict[str, Any], assignment: str) -> None:
    """Apply an assignment such as `loss.penalty_start=0.1` to nested `fields`, or raise `ConfigError`."""
    path, separator, text = assignment.partition("=")
    if not separator:
        raise ConfigError(f"{assignment} is not an assignment", advice="use the form FIELD=VALUE")
    *parts, last = path.strip().split(".")
    target: Any = fields
    for part in parts:
        target = target.get(part) if isinstance(target, dict) else None
    if not isinstance(target, dict) or last not in target or isinstance(target[last], dict):
        raise ConfigError(f"no such field: {path}", advice=f"choose one of {', '.join(flat_fields(fields))}")
    target[last] = _read_value(text)


def flat_fields(fields: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Return the values of nested `fields` under their dotted paths, in sorted order."""
    flat: dict[str, Any] = {}
    for name, value in sorted(fields.items()):
        if isinstance(value, dict):
            flat |= flat_fields(value, f"{prefix}{name}.")
        else:
            flat[prefix + name] = value
    return flat


def _read_value(text: str) -> object:
    try:
        return parse_json(text)
    except ValueError, RecursionError:
        return text
