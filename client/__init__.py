"""The Python client of a node: `from facechain.client import NodeClient` (docs/client.md).

The commands and other programs use this package to call a node's HTTP API. It takes keys and settings from
`facechain.node`, and needs nothing else of a running node.

    asynchronous, synchronous   `AsyncNodeClient` and its blocking wrapper `NodeClient`
    marking                     marking and registering an image in one call
    detecting                   checking whether an image is marked or registered as AI-generated
    compliance                  the report on the EU's Code of Practice
    fetching                    making a published batch a data set in a folder
    image_dataset               loading a batch folder for training
    decrypting                  decrypting the images of private batches
    administering               an administrator's proposals, and the procedure for a stolen key
    witnessing                  an administrator's votes for checkpoints
    auditing                    fetching evidence from a node and verifying it locally
    submitting                  the outbox, delivery of statements and upload of images
    batch                       reading a batch from disk
    base                        HTTP requests, typed responses, events and errors
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.auditor import verify_batch_proof, verify_data_set
    from facechain.client.auditing.data_set.results import BatchAudit, BatchShare, DataSetAudit, LooseAudit
    from facechain.client.auditing.image.audit import Audit
    from facechain.client.auditing.image.bulk_audit import Audited, ImageProblem
    from facechain.client.auditing.image.proof_files import Proof, verify_proof
    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.client.base.checkpoint_status import Checkpoints
    from facechain.client.base.data_set_listing import DataSetPage, ListedDataSet
    from facechain.client.base.errors import (
        CheckFailedError,
        ClientError,
        NotFoundError,
        NoWatermarkError,
        RefusedError,
        UnreachableError,
        UsageError,
    )
    from facechain.client.base.events import Event, ReceiptEvent, TipEvent
    from facechain.client.base.links import read_link
    from facechain.client.base.listing_responses import (
        BatchImage,
        ImageStatus,
        PerceptualMatch,
        PerceptualSearch,
        RegisteredStep,
        Registration,
    )
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.node_requests import NodeBusy, NodeRefused
    from facechain.client.base.responses import (
        Account,
        BlockName,
        DailyQuota,
        NodeStatus,
        Proposals,
        Receipt,
        Roles,
        StatementStatus,
        Upgrades,
    )
    from facechain.client.base.versions import NewerVersion
    from facechain.client.compliance.report import Compliance
    from facechain.client.fetching.fetch import restore_batch
    from facechain.client.fetching.results import FetchedBatch
    from facechain.client.marking.asynchronous import AsyncMarkingClient
    from facechain.client.marking.queue import BacklogFullError
    from facechain.client.marking.results import ImageReceipt, MarkedImage
    from facechain.client.marking.synchronous import MarkingClient
    from facechain.client.submitting.gate.refusal import DisclosureRefusedError
    from facechain.client.submitting.preparing.batch_plan import BatchPlan
    from facechain.client.submitting.receipts import SubmissionReceipt
    from facechain.client.submitting.removals.erasure import ErasureReceipt
    from facechain.client.submitting.resending import ResumedBatch
    from facechain.client.submitting.uploads.copy_upload import UploadedBatch, UploadedCopy
    from facechain.client.submitting.uploads.upload_result import UploadResult, UploadState
    from facechain.consensus.audit.combine_registrations import Result
    from facechain.consensus.audit.verify_absence import JudgedAbsence
    from facechain.consensus.base.errors import DecodeError
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis, Params
    from facechain.consensus.statement import Statement
    from facechain.media.dataset.link import BatchLink
    from facechain.media.files.image_finder import LeftOut
    from facechain.media.verdict.results import Detection, Finding
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .asynchronous import AsyncNodeClient
    from .decrypting import SavedImages
    from .detecting import Detected
    from .image_dataset import ImageDataset
    from .keys import read_key, read_view_key
    from .synchronous import NodeClient

__all__ = [
    "Account",
    "AsyncMarkingClient",
    "AsyncNodeClient",
    "Audit",
    "Audited",
    "BacklogFullError",
    "BatchAudit",
    "BatchImage",
    "BatchLink",
    "BatchPlan",
    "BatchShare",
    "BlockName",
    "CheckFailedError",
    "Checkpoints",
    "ClientError",
    "Compliance",
    "DailyQuota",
    "DataSetAudit",
    "DataSetPage",
    "DecodeError",
    "Detected",
    "Detection",
    "DisclosureRefusedError",
    "ErasureReceipt",
    "Event",
    "FetchedBatch",
    "Finding",
    "Genesis",
    "ImageDataset",
    "ImageProblem",
    "ImageReceipt",
    "ImageStatus",
    "JudgedAbsence",
    "LedgerKey",
    "LeftOut",
    "ListedDataSet",
    "LooseAudit",
    "MarkedImage",
    "MarkingClient",
    "NewerVersion",
    "NoWatermarkError",
    "NodeApi",
    "NodeBusy",
    "NodeClient",
    "NodeRefused",
    "NodeStatus",
    "NotFoundError",
    "Params",
    "PerceptualMatch",
    "PerceptualSearch",
    "Proof",
    "Proposals",
    "Receipt",
    "ReceiptEvent",
    "RefusedError",
    "RegisteredStep",
    "Registration",
    "Reproduction",
    "Result",
    "ResumedBatch",
    "Roles",
    "SavedImages",
    "Statement",
    "StatementStatus",
    "SubmissionReceipt",
    "TipEvent",
    "TrustMarkReader",
    "UnreachableError",
    "Upgrades",
    "UploadResult",
    "UploadState",
    "UploadedBatch",
    "UploadedCopy",
    "UsageError",
    "read_key",
    "read_link",
    "read_view_key",
    "restore_batch",
    "verify_batch_proof",
    "verify_data_set",
    "verify_proof",
]

_MODULES = {
    "..consensus.audit.combine_registrations": "Result",
    "..consensus.audit.verify_absence": "JudgedAbsence",
    "..consensus.base.errors": "DecodeError",
    "..consensus.base.signing": "LedgerKey",
    "..consensus.params": "Genesis Params",
    "..consensus.statement": "Statement",
    "..media.dataset.link": "BatchLink",
    "..media.files.image_finder": "LeftOut",
    "..media.verdict.results": "Detection Finding",
    "..media.watermark.trustmark_reader": "TrustMarkReader",
    ".asynchronous": "AsyncNodeClient",
    ".auditing.image.audit": "Audit",
    ".auditing.data_set.results": "BatchAudit BatchShare DataSetAudit LooseAudit",
    ".auditing.data_set.auditor": "verify_batch_proof verify_data_set",
    ".auditing.image.regeneration_result": "Reproduction",
    ".auditing.image.bulk_audit": "Audited ImageProblem",
    ".auditing.image.proof_files": "Proof verify_proof",
    ".base.checkpoint_status": "Checkpoints",
    ".base.errors": "CheckFailedError ClientError NotFoundError NoWatermarkError RefusedError UnreachableError UsageError",
    ".base.events": "Event ReceiptEvent TipEvent",
    ".base.node_requests": "NodeBusy NodeRefused",
    ".base.data_set_listing": "DataSetPage ListedDataSet",
    ".base.versions": "NewerVersion",
    ".base.listing_responses": "BatchImage ImageStatus PerceptualMatch PerceptualSearch RegisteredStep Registration",
    ".base.links": "read_link",
    ".base.low_level_client": "NodeApi",
    ".base.responses": "Account BlockName DailyQuota NodeStatus Proposals Receipt Roles StatementStatus Upgrades",
    ".compliance.report": "Compliance",
    ".decrypting": "SavedImages",
    ".detecting": "Detected",
    ".fetching.fetch": "restore_batch",
    ".fetching.results": "FetchedBatch",
    ".image_dataset": "ImageDataset",
    ".keys": "read_key read_view_key",
    ".marking.asynchronous": "AsyncMarkingClient",
    ".marking.queue": "BacklogFullError",
    ".marking.results": "ImageReceipt MarkedImage",
    ".marking.synchronous": "MarkingClient",
    ".submitting.uploads.copy_upload": "UploadedBatch UploadedCopy",
    ".submitting.removals.erasure": "ErasureReceipt",
    ".submitting.gate.refusal": "DisclosureRefusedError",
    ".submitting.receipts": "SubmissionReceipt",
    ".submitting.preparing.batch_plan": "BatchPlan",
    ".submitting.resending": "ResumedBatch",
    ".submitting.uploads.upload_result": "UploadResult UploadState",
    ".synchronous": "NodeClient",
}
"""The exported names, by the module that defines them. Imports are lazy, since every command loads this package."""


def __getattr__(name: str) -> Any:
    for module, names in _MODULES.items():
        if name in names.split():
            return getattr(import_module(module, __name__), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
