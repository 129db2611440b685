"""The HTTP API: what every route of the OpenAPI document offers and needs."""

import importlib
import re
from collections.abc import Iterator

from released.surface.losses import PACKAGE, Entries, Losses


def read_routes() -> Entries:
    """Return what every route of the OpenAPI document offers and needs; names within a path do not matter."""
    document = importlib.import_module(f"{PACKAGE}.node.api.openapi").openapi_document("")
    found = {}
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            query = [item for item in operation.get("parameters", ()) if item["in"] == "query"]
            offers = {f"query {item['name']}" for item in query}
            offers |= {f"takes {media}" for media in operation.get("requestBody", {}).get("content", ())}
            for status, answer in operation["responses"].items():
                for media, content in answer.get("content", {}).items():
                    about = f"{status} {media}" if status < "4" else "error"
                    fields = schema_fields(content.get("schema", {}), document)
                    offers |= {about, *(f"{about}: {field}" for field in fields)}
            needs = {f"query {item['name']}" for item in query if item["required"]}
            needs |= {name for item in operation.get("security", ()) for name in item}
            name = f"{method.upper()} {re.sub('{.*?}', '{}', path)}"
            found[name] = {"offers": sorted(offers), "needs": sorted(needs)}
    return found


def schema_fields(schema: Entries, document: Entries, place: str = "") -> Iterator[str]:
    """Yield the fields of a JSON schema, `outer.inner`."""
    if "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    for name, inner in schema.get("properties", {}).items():
        yield place + name
        yield from schema_fields(inner, document, f"{place}{name}.")
    yield from schema_fields(schema["items"], document, place) if "items" in schema else ()


def compare_routes(recorded: Entries, losses: Losses) -> None:
    """Compare what routes offer and need."""
    present = read_routes()
    for route, was in recorded.items():
        if route not in present:
            losses["routes"].append(f"{route}: gone")
            continue
        now = present[route]
        losses["fields"] += [f"{route}, {item}: gone" for item in was["offers"] if item not in now["offers"]]
        losses["routes"] += [
            f"{route}: needs {item} now" for item in now["needs"] if item not in was["needs"]
        ]
