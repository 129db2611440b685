"""The building blocks of the JSON schemas in the OpenAPI document."""

from typing import Any, Final

type Schema = dict[str, Any]

HEX: Final[Schema] = {"type": "string", "pattern": "^[0-9a-f]{64}$"}
TEXT: Final[Schema] = {"type": "string"}
NUMBER: Final[Schema] = {"type": "integer", "format": "int64", "minimum": 0}
"""Without a format, generators of clients choose 32 bits, which is too few for times and sizes."""
BINARY: Final[Schema] = {"type": "string", "format": "binary"}
REAL: Final[Schema] = {"type": "number"}
FLAG: Final[Schema] = {"type": "boolean"}


def record(*unsure: str, **members: Schema) -> Schema:
    """Return the JSON schema of an object with these `members`. Those named in `unsure` are optional."""
    required = [name for name in members if name not in unsure]
    return {"type": "object", "properties": members, "required": required}


def some(item: Schema) -> Schema:
    """Return the JSON schema of an array of `item`."""
    return {"type": "array", "items": item}


def maybe(schema: Schema) -> Schema:
    """Return a JSON schema that allows either `schema` or null."""
    return {"anyOf": [schema, {"type": "null"}]}


def named(name: str) -> Schema:
    """Return a JSON schema that refers, with `$ref`, to the shared schema called `name` in the OpenAPI document."""
    return {"$ref": f"#/components/schemas/{name}"}
