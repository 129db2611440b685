"""Audits images from start to end, for the command and the Python client alike.

An audit verifies the node's evidence, and generates the image again. If the node lacks blocks, it gets a few seconds
to fetch them, and otherwise a pass becomes *cannot tell*.
"""

import time
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.trust.cut_off import ask_again, ask_cut_off, find_cut_off

from .audit import Audit, audit_hash, audit_image
from .bulk_audit import Audited, audit_each
from .regenerator import RegenerationPolicy, regenerate_each, regenerate_one

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi

    from .bulk_inputs import AuditInput
    from .image_reading import AuditedImage

ASK_AGAIN_SECONDS: Final = 5.0
"""How often a long audit checks that its node has not been cut off."""


async def audit_one(
    client: NodeApi,
    subject: AuditedImage | bytes,
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None,
    policy: RegenerationPolicy,
) -> Audit:
    """Audit an image or a hash. Raise ClientError if `policy` requires a regeneration that is not possible."""
    look_up = (
        partial(audit_hash, client, subject)
        if isinstance(subject, bytes)
        else partial(audit_image, client, subject)
    )
    audit = await look_up(trusted=trusted, trust_store=trust_store)
    cut_off = await ask_cut_off(client, trust_store) if audit.claims else None
    if audit.despite(cut_off).lacks_blocks:
        cut_off = await find_cut_off(client, trust_store)
        audit = await look_up(trusted=trusted, trust_store=trust_store)
    return (await regenerate_one(client, audit, policy)).despite(cut_off)


async def audit_many(
    client: NodeApi,
    inputs: Iterator[AuditInput],
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None,
    policy: RegenerationPolicy,
) -> AsyncGenerator[Audited]:
    """Audit many images and hashes, and yield the results in order."""
    cut_off, asked = await find_cut_off(client, trust_store), time.monotonic()
    audits = audit_each(client, inputs, trusted=trusted, trust_store=trust_store)
    async with aclosing(regenerate_each(client, audits, policy)) as results:
        async for item in results:
            if time.monotonic() - asked >= ASK_AGAIN_SECONDS:
                cut_off, asked = await ask_again(cut_off, client, trust_store), time.monotonic()
            yield item.despite(cut_off)
