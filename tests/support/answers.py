"""Asks a node's API, and holds each answer against the schema that the OpenAPI document has for it."""

import re
import urllib.request
from functools import cache
from typing import Any

from jsonschema import Draft202012Validator

from facechain.node.api.openapi import openapi_document
from facechain.node.api.response_schemas import ANSWERS
from facechain.node.api.routes import JSON, ROUTES


@cache
def _validators() -> list[tuple[str, re.Pattern[str], Draft202012Validator]]:
    components = openapi_document("0")["components"]
    made = []
    for route in ROUTES:
        if JSON in route.answers:
            schema = {**ANSWERS[route.operation_id], "components": components}
            pattern = re.compile(re.sub(r"{\w+}", "[^/]+", route.path) + r"(\?.*)?")
            made.append((route.method, pattern, Draft202012Validator(schema)))
    return made


def check_answer(method: str, path: str, content: Any) -> None:
    """Raise ValidationError when a good answer does not look as it is described."""
    for known, pattern, validator in _validators():
        if method == known and pattern.fullmatch(path):
            validator.validate(content)
            return


def request(url, data=None, kind="image/png"):
    """Get, or post `data`, without a token."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, data, {"Content-Type": kind})) as answer:
        return answer.read().decode()


def page_of(image_node, data):
    head = b'--part-7f3a\r\nContent-Disposition: form-data; name="image"; filename="a"\r\n\r\n'
    form = head + data + b"\r\n--part-7f3a--\r\n"
    return request(f"{image_node.url}/detect", form, "multipart/form-data; boundary=part-7f3a")
