"""Generates the API's OpenAPI 3.1 document from the table in `routes`."""

import re
from http import HTTPStatus
from typing import Any, Final

from facechain.consensus.enums_and_permissions import Role
from facechain.node.api.base.error_responses import PROBLEM_MEDIA_TYPE
from facechain.node.api.base.json_schema_helpers import BINARY, NUMBER, TEXT, Schema
from facechain.node.api.base.route_types import Access, Query, Route

from .descriptions import ERROR_CODES, FIELDS, OPERATIONS
from .response_schemas import ANSWERS, COMPONENTS
from .routes import JSON, ROUTES

OPENAPI_VERSION: Final = "3.1.0"
PATH: Final = "/openapi.json"
COMMON_ERRORS: Final = (400, 401, 503)
"""Error statuses that any route can return: invalid parameter, missing token, and busy or failing node."""

PATH_PATTERNS: Final = {
    "block": "^([0-9]{1,19}|[0-9a-fA-F]{64})$",
    "code": "^[0-9a-fA-F]{16}$",
    "manifestId": "^[^/]{1,255}$",
    "text": r"^[\s\S]*$",
    "role": f"^({'|'.join(role.label for role in Role)})$",
}
"""Regular expressions for the path parameters that are not 64 hex digits, by parameter name."""

CALLERS: Final = {
    Access.OPEN: "anyone",
    Access.READ: "anyone, unless the `api_read_token` setting requires a token",
    Access.WRITE: "the API token, or a named token with the `submit` scope",
    Access.ADMIN: "the admin token, or a named token with the `admin` scope, from the node's machine or an address "
    "in the `api_admin` setting",
}
"""Who may call a route, in words. The document has it as `x-access`, because `security` cannot express all of it."""

ERROR_SCHEMA: Final[dict[str, Any]] = {
    "type": "object",
    "description": ERROR_CODES,
    "required": ["title", "status", "detail", "error"],
    "properties": {
        "title": {"type": "string", "description": "the HTTP status text"},
        "status": {"type": "integer"},
        "detail": {"type": "string", "description": "the message of `error`"},
        "error": {
            "type": "object",
            "required": ["code", "message", "expected", "got"],
            "properties": {
                "code": {"type": "string", "description": "a protocol rule or an API error code"},
                "message": {"type": "string"},
                "expected": {"type": ["string", "number", "null"]},
                "got": {"type": ["string", "number", "null"]},
            },
        },
    },
}


def openapi_document(version: str) -> dict[str, Any]:
    """Return the OpenAPI document. `version` is the version of the running software."""
    paths: dict[str, dict[str, Any]] = {}
    for route in ROUTES:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route)
    paths[PATH] = {
        "get": {
            "operationId": "get_openapi",
            "summary": "The OpenAPI description of this API",
            "x-access": CALLERS[Access.READ],
            "responses": {"200": {"description": "OK", "content": {JSON: {"schema": {"type": "object"}}}}},
        }
    }
    return {
        "openapi": OPENAPI_VERSION,
        "info": {
            "title": "facechain node",
            "version": version,
            "description": "Hashes and keys are lower-case hex, and times are in Unix milliseconds.",
        },
        # Relative to the document's own URL, so it is right under any prefix that a proxy adds.
        "servers": [{"url": ".", "description": "the node that serves this document"}],
        # The empty requirement makes the token optional. Reads need it only with `api_read_token`.
        "security": [{"token": []}, {}],
        "paths": paths,
        "components": {
            "schemas": {
                "Error": ERROR_SCHEMA,
                **{name: _described(name, schema) for name, schema in COMPONENTS.items()},
            },
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer"},
                "adminToken": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "the operator's token, accepted only from the node's own machine or an address in api_admin",
                },
            },
        },
    }


def _operation(route: Route) -> dict[str, Any]:
    operation: dict[str, Any] = {
        "operationId": route.operation_id,
        "summary": route.summary,
        "x-access": "a signing token" if route.signs else CALLERS[route.access],
        "parameters": [
            *(_path_parameter(name) for name in re.findall(r"{(\w+)}", route.path)),
            *(_query_parameter(query) for query in route.query),
            *({**_query_parameter(header), "in": "header"} for header in route.request_headers),
        ],
        "responses": {
            **{str(status): _success_response(status, route) for status in route.statuses},
            **{
                str(status): _error_response(status)
                for status in sorted({*_common_errors(route), *route.errors})
            },
        },
    }
    if route.operation_id in OPERATIONS:
        operation["description"] = OPERATIONS[route.operation_id]
    if route.access is Access.OPEN:
        operation["security"] = []
    if route.access is Access.WRITE:
        operation["security"] = [{"token": []}]
    if route.access is Access.ADMIN:
        operation["security"] = [{"adminToken": []}]
    if route.takes:
        schema = BINARY
        if route.fields:
            schema = {
                "type": "object",
                "properties": {name: dict(field) for name, field in route.fields.items()},
                "required": [name for name, field in route.fields.items() if "default" not in field],
                "additionalProperties": False,
            }
        operation["requestBody"] = {
            "required": True,
            "content": {media: {"schema": schema} for media in route.takes},
        }
    return operation


def _described(name: str, schema: Schema) -> Schema:
    """Return the schema of an operation or component with the descriptions that `FIELDS` has for it."""
    for path, text in FIELDS.get(name, {}).items():
        schema = _with_description(schema, path.split("."), text)
    return schema


def _with_description(schema: Schema, path: list[str], text: str) -> Schema:
    """Return a copy of `schema` in which the field at `path` is described. Raise `KeyError` if there is none."""
    if not path:
        return {**schema, "description": text}
    if "items" in schema:
        return {**schema, "items": _with_description(schema["items"], path, text)}
    fields = schema["properties"]
    return {**schema, "properties": {**fields, path[0]: _with_description(fields[path[0]], path[1:], text)}}


def _common_errors(route: Route) -> tuple[int, ...]:
    """Return the error statuses that follow from a route's kind of access."""
    if route.access is Access.OPEN:
        return tuple(status for status in COMMON_ERRORS if status != HTTPStatus.UNAUTHORIZED)
    return COMMON_ERRORS if route.access is Access.READ else (*COMMON_ERRORS, HTTPStatus.FORBIDDEN.value)


def _path_parameter(name: str) -> dict[str, Any]:
    pattern = PATH_PATTERNS.get(name, "^[0-9a-fA-F]{64}$")
    return {"name": name, "in": "path", "required": True, "schema": {"type": "string", "pattern": pattern}}


def _query_parameter(query: Query) -> dict[str, Any]:
    schema: dict[str, Any] = {"type": "string"}
    if query.pattern is not None:
        schema["pattern"] = query.pattern
    if query.maximum is not None:
        schema = {**NUMBER, "minimum": query.minimum, "maximum": query.maximum}
    return {
        "name": query.name,
        "in": "query",
        "required": query.required,
        "description": query.about,
        "schema": schema,
    }


def _success_response(status: int, route: Route) -> dict[str, Any]:
    content = {media: {"schema": _answer_schema(route, media)} for media in route.answers}
    headers = {name: {"description": about, "schema": TEXT} for name, about in (route.headers or {}).items()}
    return {"description": HTTPStatus(status).phrase, "content": content} | (
        {"headers": headers} if headers else {}
    )


def _answer_schema(route: Route, media: str) -> Schema:
    """Return the schema of a response's body. Without one, a generated client would discard the body."""
    if media == JSON:
        return _described(route.operation_id, ANSWERS[route.operation_id])
    return TEXT if media.startswith("text/") else BINARY


def _error_response(status: int) -> dict[str, Any]:
    return {
        "description": HTTPStatus(status).phrase,
        "content": {PROBLEM_MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Error"}}},
    }
