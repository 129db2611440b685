"""Audits an image, which means verifying its registration, for `facechain audit` and `facechain attest`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from ...node.client.auditing.image.audit import Audit, audit_hash, audit_image
from ...node.client.auditing.trust.trust_store import TrustStore, trust_store
from .hexadecimal import hash_or_file
from .trusted_network import node_client, trusted_network

if TYPE_CHECKING:
    from ...media.watermark.trustmark_reader import TrustMarkReader
    from ...node.client.detecting import Detected
    from ...node.settings.data_dir import DataDir


def run_audit(subject: str, *, trust_network: str | None, api: str, data_dir: DataDir) -> Audit:
    """Look up an image on the node at `api`, and verify the node's proof. `subject` is the image's path or hash.

    Raises:
        CommandError: the subject cannot be read, or the node cannot be reached.
    """
    from ...node.client.auditing.image.image_reading import open_image
    from ...node.client.base.api_tokens import ask_node

    trusted, trust_store = network_and_trust_store(trust_network, data_dir)
    named = hash_or_file(subject)
    if isinstance(named, bytes):
        return ask_node(
            api, data_dir, lambda client: audit_hash(client, named, trusted=trusted, keeper=trust_store)
        )
    image = open_image(named)
    return ask_node(
        api, data_dir, lambda client: audit_image(client, image, trusted=trusted, keeper=trust_store)
    )


def detect_each(
    given: Iterable[Path],
    tell: Callable[[Detected], None],
    *,
    roots: bytes,
    trustmarks: TrustMarkReader,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
) -> None:
    """Check each image for signs that it is AI-generated, and pass each result to the callback `tell`.

    This function is kept so that programs written for earlier releases still work.
    """
    with node_client(api, data_dir, trust_network) as node:
        for item in node.detect_many(given, roots=roots, trustmarks=trustmarks):
            tell(item)


def images_of_batch(found: Audit, *, api: str, data_dir: DataDir) -> tuple[str, ...]:
    """Return the pixel hashes, in hex, of the images in a batch, if the user audited a batch's id instead of an image.

    `found` is the result of that audit. If it was not about a batch, the tuple is empty. This function is kept
    for programs written for earlier releases.
    """
    from ...node.client.auditing.image.published_seed import pixel_hashes
    from ...node.client.base.api_tokens import ask_node
    from ...node.client.submitting.outbox import Outbox

    if found.image is not None:
        return ()
    hashes = ask_node(api, data_dir, lambda client: pixel_hashes(client, Outbox.of(data_dir), found.digest))
    return tuple(digest.hex() for digest in hashes)


def network_and_trust_store(
    trust_network: str | None, data_dir: DataDir
) -> tuple[bytes | None, TrustStore | None]:
    """Return (id of the network that the user trusts, trust store), or (None, None) if no network is trusted.

    The trust store keeps the checkpoint and the block headers that earlier audits on that network verified.
    """
    trusted = trusted_network(trust_network, data_dir)
    return trusted, trust_store(trusted, data_dir)
