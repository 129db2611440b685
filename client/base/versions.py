"""Asks a node whether a batch has a newer version.

The answer is not verified, so it never affects the result of a check.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from facechain.media.dataset.title import safe_title

from .errors import ClientError
from .links import batch_link
from .responses import Fields

if TYPE_CHECKING:
    from .low_level_client import NodeApi


@dataclass(frozen=True, slots=True, kw_only=True)
class NewerVersion:
    """The newest batch that replaces another, according to a node."""

    batch: bytes
    link: str
    title: str | None

    def to_json(self) -> dict[str, Any]:
        """Return the version as `--json` prints it."""
        return {"batch": self.batch.hex(), "link": self.link, "title": self.title}


async def versions_of(client: NodeApi, batch: bytes) -> Fields:
    """Return the versions of a mined batch."""
    return Fields.of("versions", await client.get(f"/v1/batches/{batch.hex()}/versions"))


async def newer_version(client: NodeApi | None, batch: bytes) -> NewerVersion | None:
    """Return the newest version of the batch that includes the part with the id `batch`.

    Return None if there is no newer version, or if the node does not answer.
    """
    with suppress(ClientError):
        if client is not None and (later := (await versions_of(client, batch)).objects("later")):
            newest, title = later[-1].hash("id"), safe_title(later[-1].optional_text("title") or "")
            return NewerVersion(batch=newest, link=str(await batch_link(client, newest)), title=title)
    return None
