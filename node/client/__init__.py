"""The Python client of a node: `from facechain.node.client import NodeClient` (docs/client.md).

The commands and other programs use this package to call a node's HTTP API. The node itself uses it in
`node.registrar`, to register the images that it marks.

    asynchronous, synchronous   `AsyncNodeClient` and its blocking wrapper `NodeClient`
    marking                     marking and registering an image in one call
    detecting                   checking whether an image is marked or registered as AI-generated
    compliance                  the report on the EU's Code of Practice
    viewing                     decrypting the images of private batches
    witnessing                  an administrator's votes for checkpoints
    auditing                    fetching evidence from a node and verifying it locally
    submitting                  the outbox, delivery of statements and upload of images
    batch                       reading a batch from disk
    base                        HTTP requests, typed responses, events and errors
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .asynchronous import AsyncNodeClient as AsyncNodeClient
    from .auditing.audit import Audit as Audit
    from .auditing.many import Audited as Audited
    from .auditing.proofs import Proof as Proof
    from .auditing.proofs import verify_proof as verify_proof
    from .base.answers import NodeStatus as NodeStatus
    from .base.answers import Receipt as Receipt
    from .base.answers import StatementStatus as StatementStatus
    from .base.api import NodeApi as NodeApi
    from .base.errors import CheckFailedError as CheckFailedError
    from .base.errors import ClientError as ClientError
    from .base.errors import NotFoundError as NotFoundError
    from .base.errors import RefusedError as RefusedError
    from .base.errors import UnreachableError as UnreachableError
    from .base.errors import UsageError as UsageError
    from .base.events import Event as Event
    from .base.events import ReceiptEvent as ReceiptEvent
    from .base.events import TipEvent as TipEvent
    from .base.http import NodeBusy as NodeBusy
    from .base.http import NodeRefused as NodeRefused
    from .base.images import Registration as Registration
    from .compliance.report import Compliance as Compliance
    from .detecting import Detected as Detected
    from .keys import read_key as read_key
    from .keys import read_view_key as read_view_key
    from .marking.asynchronous import AsyncMarkingClient as AsyncMarkingClient
    from .marking.queue import BacklogFullError as BacklogFullError
    from .marking.results import ImageReceipt as ImageReceipt
    from .marking.results import MarkedImage as MarkedImage
    from .marking.synchronous import MarkingClient as MarkingClient
    from .submitting.erasure import ErasureReceipt as ErasureReceipt
    from .submitting.submission import SubmissionReceipt as SubmissionReceipt
    from .synchronous import NodeClient as NodeClient
    from .viewing import SavedImages as SavedImages

_PLACES = {
    "AsyncMarkingClient": "marking.asynchronous",
    "AsyncNodeClient": "asynchronous",
    "Audit": "auditing.audit",
    "Audited": "auditing.many",
    "BacklogFullError": "marking.queue",
    "CheckFailedError": "base.errors",
    "ClientError": "base.errors",
    "Compliance": "compliance.report",
    "Detected": "detecting",
    "ErasureReceipt": "submitting.erasure",
    "Event": "base.events",
    "ImageReceipt": "marking.results",
    "MarkedImage": "marking.results",
    "MarkingClient": "marking.synchronous",
    "NodeApi": "base.api",
    "NodeBusy": "base.http",
    "NodeClient": "synchronous",
    "NodeRefused": "base.http",
    "NodeStatus": "base.answers",
    "NotFoundError": "base.errors",
    "Proof": "auditing.proofs",
    "Receipt": "base.answers",
    "ReceiptEvent": "base.events",
    "RefusedError": "base.errors",
    "Registration": "base.images",
    "SavedImages": "viewing",
    "StatementStatus": "base.answers",
    "SubmissionReceipt": "submitting.submission",
    "TipEvent": "base.events",
    "UnreachableError": "base.errors",
    "UsageError": "base.errors",
    "read_key": "keys",
    "read_view_key": "keys",
    "verify_proof": "auditing.proofs",
}
"""The module that defines each exported name. Imports are lazy, since every command loads this package."""


def __getattr__(name: str) -> Any:
    if name not in _PLACES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f".{_PLACES[name]}", __name__), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *_PLACES})
