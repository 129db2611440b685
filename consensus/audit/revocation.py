"""Finds the reasons why a registration may no longer stand: a withdrawal, or a compromised signing key.

Each problem becomes a :class:`Reason` with a severity and a sentence for the user. The facts come either from
a verified proof (:class:`.provenance.Provenance`) or from a node's own chain.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, Final, Protocol

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG

if TYPE_CHECKING:
    from .extract_provenance import StageFact


class Severity(IntEnum):
    """How serious a finding of an audit is. The audit's overall severity is that of its most serious finding."""

    GOOD = 0
    CAUTION = 1
    BAD = 2

    @property
    def label(self) -> str:
        """The severity's name in JSON and in the explorer, e.g. ``caution``."""
        return self.name.lower()


class Cause(StrEnum):
    """The machine-readable code of a problem that an audit reports."""

    IMAGE_WITHDRAWN = "image-withdrawn"
    BATCH_WITHDRAWN = "batch-withdrawn"
    MODEL_WITHDRAWN = "model-withdrawn"
    DATA_WITHDRAWN = "data-withdrawn"
    STAGE_WITHDRAWN = "stage-withdrawn"
    """A step in making the image, such as its filtering or its model's evaluation, was withdrawn.

    Withdrawals of the model itself and of its training data have codes of their own.
    """
    KEY_DISPUTED = "key-disputed"
    UNVOUCHED = "unvouched"
    """The auditor cannot confirm that the proof comes from the real chain."""
    DESCENT_UNPROVEN = "descent-unproven"
    """Nothing shows that a saved proof and the auditor's checkpoint are on one chain."""
    NODE_BEHIND = "node-behind"
    """The node's answer is older than the auditor's checkpoint."""
    SUBMISSIONS_WAITING = "submissions-waiting"
    """The image was not found, and the node has batches that are in no block yet."""
    LAYER_FAILED = "layer-failed"
    NOT_REPRODUCED = "not-reproduced"
    """The auditor ran the registered model with the registered seed, and got another image."""
    FOLDER_DIFFERS = "folder-differs"
    """An image or its labels in a batch folder are not as the batch registered them."""
    SEARCH_INCOMPLETE = "search-incomplete"
    """The node that was asked may not know all registrations."""
    OTHER_WATERMARK = "other-watermark"
    """The image carries the watermark of a registered image that it does not match."""
    OTHER_REGISTRATION = "other-registration"
    """The same image was registered more than once, and a registration is withdrawn or has a compromised key."""
    REINSTATED = "reinstated"
    """Administrators undid a withdrawal. This is a note with the severity GOOD, and not a problem."""
    PIXEL_HASH_ONLY = "pixel-hash-only"
    """A proof of absence was checked for a bare hash, which may be that of a file and not of its pixels."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reason:
    """A problem that an audit found, such as a withdrawal, with its severity and an explanation."""

    cause: Cause
    severity: Severity
    text: str
    """A one-line explanation for the user."""
    remedy: str = ""
    """What the user can do about the problem. Empty if nothing can be done."""


_STAGES: Final = {
    StageType.TRAINING: (Cause.MODEL_WITHDRAWN, "its model"),
    StageType.DATASET: (Cause.DATA_WITHDRAWN, "its training data"),
}
WITHDRAWING_STAGES: Final = frozenset(_STAGES)
"""The types of stage whose withdrawal withdraws every image that was made from them."""


class RevocationSource(Protocol):
    """The facts needed to tell whether an image's registration is still valid.

    They say what has been withdrawn, and whether the author's key was reported as compromised. The class
    `Provenance`, an image's verified history, implements this interface.
    """

    @property
    def author(self) -> bytes:
        """Public key of the registration's author."""
        ...

    @property
    def record_retractions(self) -> tuple[tuple[bytes, str], ...]:
        """Who withdrew this one image (not its whole batch), and why: one (public key, reason) pair per withdrawal."""
        ...

    @property
    def batch_retractions(self) -> tuple[tuple[bytes, str], ...]:
        """Who withdrew the image's whole batch, and why: one (public key, reason) pair per withdrawal."""
        ...

    @property
    def retracted_height(self) -> int:
        """Height at which the whole batch was withdrawn, or 0 if it was not."""
        ...

    @property
    def stages(self) -> tuple[StageFact, ...]:
        """The provenance stages (such as training) that led to the registered images, with their withdrawals."""
        ...

    @property
    def disputed_since(self) -> int | None:
        """Block height from which the administrators consider the author's key compromised.

        None if the key is not compromised, or if this registration is in a block below that height.
        """
        ...

    @property
    def record_reinstated_height(self) -> int:
        """Height at which this one image was reinstated, or 0 if it was not."""
        ...

    @property
    def batch_reinstated_height(self) -> int:
        """Height at which the whole batch was reinstated, or 0 if it was not."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class RevocationFacts:
    """What a node's own chain says about whether a registration still stands.

    The fields list what has been withdrawn, and whether the author's key was reported as compromised.
    """

    author: bytes
    record_retractions: tuple[tuple[bytes, str], ...] = ()
    batch_retractions: tuple[tuple[bytes, str], ...] = ()
    retracted_height: int = 0
    stages: tuple[StageFact, ...] = ()
    disputed_since: int | None = None
    record_reinstated_height: int = 0
    batch_reinstated_height: int = 0


def reasons_of(told: RevocationSource) -> tuple[Reason, ...]:
    """List the withdrawals and key compromises that affect an image's registration.

    The facts come from the argument `told`. Withdrawals are listed first: of the image, of its batch, and of
    steps in making it. A compromised key of the author follows, and then the reinstatements.
    """
    image = (
        _withdrawn(Cause.IMAGE_WITHDRAWN, "the image", *by, told.author) for by in told.record_retractions
    )
    whole = _statement_withdrawals(told, Cause.BATCH_WITHDRAWN, "its batch")
    return (
        *image,
        *whole,
        *_stage_reasons(told.stages),
        *_disputed(told),
        *_reinstatements(told, "its batch"),
    )


def reasons_of_statement(told: RevocationSource, stage_type: StageType | None) -> tuple[Reason, ...]:
    """List the withdrawals and key compromises that affect a batch of images, or a step in making them.

    The facts come from the argument `told`. `stage_type` is the kind of step, such as training, or None for a
    batch. A withdrawal of the batch or step itself is listed first.
    """
    cause = Cause.BATCH_WITHDRAWN
    if stage_type is not None:
        cause = _STAGES.get(stage_type, (Cause.STAGE_WITHDRAWN, ""))[0]
    own = _statement_withdrawals(told, cause, "it")
    return (*own, *_stage_reasons(told.stages), *_disputed(told), *_reinstatements(told, "it"))


def _statement_withdrawals(told: RevocationSource, cause: Cause, what: str) -> Iterator[Reason]:
    for by in told.batch_retractions:
        yield _withdrawn(cause, what, *by, told.author)
    if told.retracted_height and not told.batch_retractions:
        text = f"{what} was withdrawn at height {told.retracted_height}; the reason is not shown"
        yield Reason(cause=cause, severity=Severity.BAD, text=text)


def _stage_reasons(stages: Iterable[StageFact]) -> Iterator[Reason]:
    for fact in stages:
        cause, what = _cause_and_name(fact.stage.stage_type)
        severity = Severity.CAUTION if cause is Cause.STAGE_WITHDRAWN else Severity.BAD
        for by in fact.retractions:
            yield _withdrawn(cause, what, *by, fact.author, severity=severity)


def _cause_and_name(stage_type: StageType) -> tuple[Cause, str]:
    return _STAGES.get(stage_type, (Cause.STAGE_WITHDRAWN, f"its {stage_type.label} stage"))


def _reinstatements(source: RevocationSource, whole: str) -> Iterator[Reason]:
    """Yield a note on each target that was reinstated and not withdrawn again. `whole` names the batch or stage."""
    targets = [
        ("the image", source.record_reinstated_height, bool(source.record_retractions)),
        (whole, source.batch_reinstated_height, bool(source.retracted_height)),
    ]
    targets += [
        (_cause_and_name(fact.stage.stage_type)[1], fact.reinstated_height, bool(fact.retractions))
        for fact in source.stages
    ]
    for what, height, is_withdrawn in targets:
        if height and not is_withdrawn:
            text = f"administrators reinstated {what} at height {height}, after a withdrawal"
            yield Reason(cause=Cause.REINSTATED, severity=Severity.GOOD, text=text)


def _disputed(told: RevocationSource) -> Iterator[Reason]:
    if told.disputed_since is not None:
        text = f"the key that signed it is disputed from height {told.disputed_since} on"
        yield Reason(cause=Cause.KEY_DISPUTED, severity=Severity.BAD, text=text)


def _withdrawn(
    cause: Cause, what: str, author: bytes, reason: str, owner: bytes, *, severity: Severity = Severity.BAD
) -> Reason:
    who = "its author" if author == owner else f"administrator {author.hex()}"
    reason = reason.removesuffix(
        KEEP_ATTACHED_TAG
    )  # The tag is meant for nodes, and is not the author's text.
    text = f"{what} was withdrawn by {who}" + (f": {reason}" if reason else "")
    return Reason(cause=cause, severity=severity, text=text)
