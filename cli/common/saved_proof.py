"""What `facechain audit --proof` writes: the file that proves an answer, also that an image is not registered."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ...node.client.auditing.audit import portable_proof
from ..errors import NotFoundError, RefusedError
from .auditing import trusted_and_kept
from .output import say

if TYPE_CHECKING:
    from pathlib import Path

    from ...consensus.audit.judged_absence import JudgedAbsence
    from ...node.client.auditing.audit import Audit
    from ...node.client.base.api import NodeApi
    from ...node.settings.data_dir import DataDir


def write_proof(found: Audit, path: Path, *, trust_network: str | None, api: str, data_dir: DataDir) -> None:
    """Write the proof of an answer, if there is one, and say so."""
    from ...node.client.base.access import ask_node

    if not found.claims:
        _write_absence(found, path, trust_network=trust_network, api=api, data_dir=data_dir)
        return
    content = ask_node(api, data_dir, lambda client: portable_proof(client, found))
    if content is None:
        say(f"{path}: not written, there is no evidence that holds")
        return
    path.write_bytes(content)
    say(f"wrote {path}, {len(content)} bytes")


def _write_absence(
    found: Audit, path: Path, *, trust_network: str | None, api: str, data_dir: DataDir
) -> None:
    """Write a proof that the pixels are not registered; a node that has none leaves the answer as it is."""
    from ...node.client.auditing.absence import fetch_absence
    from ...node.client.base.access import ask_node

    pixel_hash = found.digest if found.image is None else found.image.pixel_hash
    if pixel_hash is None:
        say(f"{path}: not written, an image that cannot be registered has no proof of absence")
        return
    trusted, keeper = trusted_and_kept(trust_network, data_dir)

    async def ask(client: NodeApi) -> tuple[bytes, JudgedAbsence]:
        return await fetch_absence(client, pixel_hash, trusted=trusted, keeper=keeper)

    try:
        content, judged = ask_node(api, data_dir, ask)
    except (NotFoundError, RefusedError) as error:
        say(f"{path}: not written, the node has no proof of absence: {error.message}")
        return
    path.write_bytes(content)
    say(f"wrote {path}, {len(content)} bytes: {judged.headline}")
