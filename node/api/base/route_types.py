"""Defines the types with which `routes` describes each route, for both the server and the OpenAPI document."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from aiohttp import web

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Access(StrEnum):
    """The authentication that an API route requires."""

    OPEN = "open"
    """The route never requires a token."""
    READ = "read"
    """The route requires a token only if the operator has enabled tokens for reads."""
    WRITE = "write"
    """The route always requires an API token."""
    ADMIN = "admin"
    """The route requires the admin token, and a client on this machine or at an address that the operator allows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The description of one query parameter or request header of a route, for the OpenAPI document."""

    name: str
    about: str
    minimum: int = 0
    maximum: int | None = None
    """Largest value of an integer parameter. If it is None, the parameter is a string."""
    pattern: str | None = None
    """Regular expression that a string parameter must match."""
    required: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """One API route: its handler, its access level, and its description for the OpenAPI document."""

    method: str
    path: str
    """The URL path, with `{name}` placeholders in the syntax that aiohttp and OpenAPI share."""
    handler: Handler
    summary: str
    access: Access = Access.READ
    signs: bool = False
    """Whether the token must be tied to a key. This only describes the route: its handler checks the token."""
    query: tuple[Query, ...] = ()
    request_headers: tuple[Query, ...] = ()
    answers: tuple[str, ...] = ("application/json",)
    """Media types of a successful response."""
    headers: Mapping[str, str] | None = None
    """Descriptions of the headers of a successful response, by header name."""
    takes: tuple[str, ...] = ()
    """Media types accepted for the request body."""
    fields: Mapping[str, Mapping[str, object]] | None = None
    """JSON schemas of the fields of the request body. Fields with a default are optional."""
    statuses: tuple[int, ...] = (200,)
    """HTTP status codes of successful responses."""
    errors: tuple[int, ...] = ()
    """HTTP error codes that this route can return, in addition to those common to all routes."""

    @property
    def operation_id(self) -> str:
        """The route's unique OpenAPI `operationId`, which is the name of its handler."""
        return str(self.handler.__name__)
