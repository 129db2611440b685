"""The types of the table of routes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from aiohttp import web

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Access(StrEnum):
    """Who may call a route."""

    OPEN = "open"
    """Anybody, always."""
    READ = "read"
    """Anybody, unless the operator asked for the token on reads."""
    WRITE = "write"
    """Only with the token."""
    ADMIN = "admin"
    """Only with the admin token, and from this machine or where the operator allows it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """One parameter of a query string."""

    name: str
    about: str
    minimum: int = 0
    maximum: int | None = None
    """Given for numbers; a parameter without it is text."""
    pattern: str | None = None
    """Of a text."""
    required: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """One row of the table."""

    method: str
    path: str
    """With `{name}` for what varies, as both aiohttp and OpenAPI have it."""
    handler: Handler
    summary: str
    access: Access = Access.READ
    query: tuple[Query, ...] = ()
    answers: tuple[str, ...] = ("application/json",)
    """Media types of a good answer."""
    headers: Mapping[str, str] | None = None
    """What the headers of a good answer mean, by name."""
    takes: tuple[str, ...] = ()
    """Media types of the request's body."""
    fields: Mapping[str, Mapping[str, object]] | None = None
    """Schemas of the members of a JSON body. Those with a default may be left out."""
    statuses: tuple[int, ...] = (200,)
    """Good answers."""
    errors: tuple[int, ...] = ()
    """Errors beyond those that every route has."""

    @property
    def operation_id(self) -> str:
        """The handler's name, which is unique."""
        return str(self.handler.__name__)
