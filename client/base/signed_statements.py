"""Lists the mined statements of one key, on the node's word."""

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from .responses import Fields, NoProgressError

if TYPE_CHECKING:
    from .low_level_client import NodeApi


async def signed_pages(client: NodeApi, key: bytes, since: int) -> AsyncIterator[Fields]:
    """Yield the pages of `GET /v1/accounts/{key}/statements`, from the height `since` to the tip."""
    position = since, 0
    while True:
        query = {"since": str(position[0]), "index": str(position[1])}
        page = Fields.of("statements", await client.get(f"/v1/accounts/{key.hex()}/statements", query))
        yield page
        if page.is_null("next"):
            return
        following = Fields.of("next", page.content["next"])
        before, position = position, (following.number("since"), following.number("index"))
        if position <= before or position[0] > (await client.status()).height:
            raise NoProgressError(
                client.api, "a key's statements", expected="a later position in the chain", got=str(position)
            )
