"""Audits an image, which means verifying its registration, for `facechain attest`."""

from functools import partial
from typing import TYPE_CHECKING

from facechain.client.auditing.image.audit import Audit, audit_hash, audit_image
from facechain.client.auditing.trust.trust_store import TrustStore, trust_store

from .hexadecimal import hash_or_file
from .trusted_network import trusted_network

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


def run_audit(subject: str, *, trust_network: str | None, api: str, data_dir: DataDir) -> Audit:
    """Look up an image on the node at `api`, and verify the node's proof. `subject` is the image's path or hash.

    Raises:
        CommandError: the subject cannot be read, or the node cannot be reached.
    """
    from facechain.client.auditing.image.image_reading import open_image
    from facechain.client.base.api_tokens import ask_node

    (trusted, store), named = network_and_trust_store(trust_network, data_dir), hash_or_file(subject)
    if isinstance(named, bytes):
        return ask_node(api, data_dir, partial(audit_hash, digest=named, trusted=trusted, trust_store=store))
    return ask_node(
        api, data_dir, partial(audit_image, image=open_image(named), trusted=trusted, trust_store=store)
    )


def network_and_trust_store(
    trust_network: str | None, data_dir: DataDir
) -> tuple[bytes | None, TrustStore | None]:
    """Return (id of the network that the user trusts, trust store), or (None, None) if no network is trusted.

    The trust store keeps the checkpoint and the block headers that earlier audits on that network verified.
    """
    trusted = trusted_network(trust_network, data_dir)
    return trusted, trust_store(trusted, data_dir)
