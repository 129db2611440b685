"""Writes the reference of the HTTP API from the OpenAPI document that a node serves at `/openapi.json`."""

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from facechain.node.api.base.json_schema_helpers import HEX, Schema
from facechain.node.api.openapi import openapi_document

NO_REAL_LIMIT: Final = 2**31
"""A maximum from this value on only says that the number must fit its type, and is not shown."""


def routes() -> Iterator[str]:
    """Yield a table of all routes, a section for each, and then the schemas that they share."""
    document = openapi_document(version="")
    operations = {
        f"{method.upper()} {path}": operation
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    }
    yield from ("| route | purpose |", "|---|---|")
    for name, operation in operations.items():
        anchor = re.sub(r"[^\w -]", "", name.lower()).replace(" ", "-")
        yield f"| [`{name}`](#{anchor}) | {operation['summary']} |"
    yield "\n## Routes"
    for name, operation in operations.items():
        yield f"\n### `{name}`\n\n{operation['summary']}."
        if "description" in operation:
            yield f"\n{operation['description']}"
        yield f"\nWho may call: {operation['x-access']}."
        yield from _request(operation)
        yield from _responses(operation["responses"])
    yield "\n## Shared objects"
    for name, schema in document["components"]["schemas"].items():
        yield f"\n### {name}\n"
        if "description" in schema:
            yield f"{schema['description']}\n"
        yield from _fields(schema)


def _request(operation: dict[str, Any]) -> Iterator[str]:
    if parameters := operation.get("parameters"):
        yield from ("\n| parameter | in | value | meaning |", "|---|---|---|---|")
        for parameter in parameters:
            place = parameter["in"]
            if parameter["required"] and place != "path":
                place += ", required"
            cells = (
                f"`{parameter['name']}`",
                place,
                _type(parameter["schema"]),
                parameter.get("description", ""),
            )
            yield f"| {' | '.join(cells)} |"
    if "requestBody" in operation:
        yield from _content("Body", operation["requestBody"]["content"])


def _responses(responses: dict[str, Any]) -> Iterator[str]:
    """Yield the successful response, which has one form for all its statuses, and the statuses of errors."""
    successes = [status for status in responses if status.startswith("2")]
    response = responses[successes[0]]
    yield from _content(f"Response ({', '.join(successes)})", response["content"])
    if "headers" in response:
        yield from ("\n| response header | meaning |", "|---|---|")
        for name, header in response["headers"].items():
            yield f"| `{name}` | {header['description']} |"
    if errors := [status for status in responses if status not in successes]:
        yield f"\n[Errors](#error): {', '.join(errors)}."


def _content(title: str, content: dict[str, Any]) -> Iterator[str]:
    yield f"\n{title}: {' or '.join(f'`{media}`' for media in content)}."
    schema = content.get("application/json", {}).get("schema", {})
    for number, form in enumerate(schema.get("anyOf", [schema])):
        if "$ref" in form:
            yield f"\nIt is a {_type(form)}."
        elif "properties" in form:
            yield "\nOr it has these fields:\n" if number else ""
            yield from _fields(form)


def _fields(schema: Schema, indent: str = "") -> Iterator[str]:
    """Yield a nested list of the fields of the objects in `schema`."""
    for inner in [schema["items"]] if "items" in schema else schema.get("anyOf", []):
        yield from _fields(inner, indent)
    for name, field in schema.get("properties", {}).items():
        notes = [_type(field)]
        if "default" in field:
            notes.append(f"default `{json.dumps(field['default'])}`")
        elif name not in schema["required"]:
            notes.append("optional")
        about = field.get("description")
        yield f"{indent}- `{name}` ({', '.join(notes)})" + (f": {about}" if about else "")
        yield from _fields(field, f"{indent}  ")


def _type(schema: Schema) -> str:
    """Return in words which values `schema` allows."""
    match schema:
        case {"$ref": target}:
            name = target.rpartition("/")[2]
            words = f"[{name}](#{name.lower()})"
        case {"const": value}:
            words = f"`{json.dumps(value)}`"
        case {"anyOf": forms}:
            words = " or ".join(map(_type, forms))
        case {"items": item}:
            words = f"array of {_type(item)}"
        case {"pattern": pattern}:
            words = _pattern(pattern)
        case {"maximum": maximum} if maximum < NO_REAL_LIMIT:
            words = f"integer from {schema['minimum']} to {maximum:,}"
        case {"type": list(types)}:
            words = " or ".join(types)
        case _:
            words = schema["type"]
    return words


def _pattern(pattern: str) -> str:
    """Describe the strings that match `pattern`, if it is that of a hash or a list of choices."""
    if pattern.replace("A-F", "") == HEX["pattern"]:
        return "64 hex digits"
    if choices := re.fullmatch(r"\^\(([\w|.\\-]+)\)\$", pattern):
        return " or ".join(f"`{choice}`" for choice in choices[1].replace("\\", "").split("|"))
    return "string"
