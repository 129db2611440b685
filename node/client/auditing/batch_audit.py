"""Audits a batch as a whole: its folder or its records, through a node or offline from a proof file.

The images are checked in the order of the records, a few at a time, and only counts and the names of bad images are
kept. With a node, each image's own proof is verified too, because the node's list of withdrawals is only its word.
"""

from __future__ import annotations

import secrets
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Callable
from contextlib import AsyncExitStack, ExitStack, aclosing, nullcontext
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES, BatchEvidence, verify_batch
from ....consensus.audit.judgement import Result, TrustAnchors, not_found
from ....consensus.audit.revocation import Cause
from ....consensus.base.errors import ConsensusError, DecodeError
from ....media.files.file_sources import read_path
from ....media.files.nested_archives import open_container
from ...settings.data_dir import DataDir
from ..base.asyncio_bridge import LoopThread, in_thread
from ..base.errors import CheckFailedError, UsageError
from ..batch.batch_rejection import BatchRejected
from .audit import Audit
from .batch_folder import IMAGES, FolderImage, FolderImages, find_folder_batch, is_fetched_part, is_misnamed
from .batch_labels import check_labels
from .batch_member_audit import is_file_of, is_proven_gone, member_audit, own_claim
from .batch_result import BatchAudit, ImageProblem
from .bulk_audit import GROUP_MAX, Audited, audit_each
from .bulk_inputs import each_input
from .header_chain import read_headers
from .regenerator import SAMPLE_IMAGES, RegenerationPolicy, Regenerator, map_ahead
from .registered_batch import read_registered_batch
from .registration_evidence import genesis_of
from .reproduction import overruled
from .trust_store import read_network, trust_store

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from ..base.low_level_client import NodeApi
    from ..submitting.outbox import Outbox
    from .batch_labels import LabelCheck
    from .image_reading import AuditedImage
    from .reproduction import Reproduction
    from .trust_store import TrustStore

_PROBLEMS: Final = {
    Result.FAILED: ImageProblem.INVALID,
    Result.WITHDRAWN: ImageProblem.WITHDRAWN,
    Result.DISPUTED: ImageProblem.DISPUTED,
    Result.UNVOUCHED: ImageProblem.UNVOUCHED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchAuditor:
    """Audits batches through the node `client`, or offline if that is None."""

    client: NodeApi | None
    trusted: bytes | None
    keeper: TrustStore | None
    policy: RegenerationPolicy
    on_image: Callable[[Audited], object] | None = None
    on_progress: Callable[[str, int, int], object] | None = None

    async def audit(self, batch: RegisteredBatch, folder: Path | None) -> BatchAudit:
        """Check a folder against a verified batch or, without a folder, the batch's pixel hashes."""
        with ExitStack() as stack:
            files = labels = None
            if folder is not None:
                opening = open_container(folder, keep_broken=True, follow_links=True, error=BatchRejected)
                files = await in_thread(lambda: FolderImages(folder, stack.enter_context(opening)))
                labels = await in_thread(check_labels, folder, batch)
            regenerator = stack.enter_context(Regenerator(self.client, self.policy))
            return await _BatchCheck(self, batch, regenerator, files, labels).run()


async def find_batch(
    client: NodeApi,
    subject: Path | bytes,
    outbox: Outbox,
    *,
    trusted: bytes | None,
    keeper: TrustStore | None,
) -> RegisteredBatch:
    """Read the batch that a folder, a part's id or a group's id means. Raise NotFoundError if there is none."""
    if isinstance(subject, Path):
        return await find_folder_batch(client, subject, trusted=trusted, keeper=keeper)
    parts = await in_thread(outbox.parts_of, subject)
    return await read_registered_batch(client, parts or subject, trusted=trusted, keeper=keeper)


def verify_batch_proof(
    folder: Path,
    proof: Path | bytes,
    *,
    regenerate: bool | None = None,
    network: Path | str | None = None,
    headers: Path | None = None,
    data_dir: Path | None = None,
    on_image: Callable[[Audited], object] | None = None,
    on_progress: Callable[[str, int, int], object] | None = None,
) -> BatchAudit:
    """Audit a batch folder without a node. The arguments are those of `verify_proof` and `NodeClient.audit_batch`.

    Raises:
        UsageError: a file is malformed.
        CheckFailedError: the proof or the headers are invalid, or belong to another network.
    """
    directory = None if data_dir is None else DataDir(root=data_dir)
    trusted = read_network(network, directory)
    keeper = None if directory is None else trust_store(trusted, directory)
    auditor = BatchAuditor(
        client=None,
        trusted=trusted,
        keeper=keeper,
        policy=RegenerationPolicy(regenerate=regenerate),
        on_image=on_image,
        on_progress=on_progress,
    )
    batch = _read_proof(folder, proof, trusted, keeper, headers)
    thread = LoopThread(nullcontext())  # the caller's thread may run an event loop already
    try:
        return thread.run(auditor.audit(batch, folder))
    finally:
        thread.close()


def _read_proof(
    folder: Path, proof: Path | bytes, trusted: bytes | None, keeper: TrustStore | None, headers: Path | None
) -> RegisteredBatch:
    name = str(proof) if isinstance(proof, Path) else "proof"
    try:
        evidence = BatchEvidence.decode(
            read_path(name, MAX_BATCH_PROOF_BYTES, BatchRejected) if isinstance(proof, Path) else proof
        )
    except DecodeError as error:
        raise UsageError(f"{name}: {error.what}", expected=error.expected, got=error.got) from error
    own = (
        TrustAnchors(network_id=trusted)
        if keeper is None
        else keeper.own(genesis_of(evidence.parts[0].evidence))
    )
    if headers is not None:
        own = replace(own, headers=read_headers(headers, trusted).client)
    try:
        batch = verify_batch(evidence, own)
    except ConsensusError as error:
        raise CheckFailedError(f"{name} is not valid: {error.message}") from error
    if len(batch.parts) != batch.provenance.header.part_count and not is_fetched_part(folder, batch.id):
        raise UsageError(
            f"{name} proves only one of the batch's {batch.provenance.header.part_count} parts",
            advice="save the proof with `facechain audit FOLDER --proof FILE`",
        )
    if keeper is not None:
        keeper.remember(batch.seen)
    return batch


@dataclass(frozen=True, slots=True, kw_only=True)
class _Job:
    member: BatchMember
    file: FolderImage | None
    """The file in the image's place."""
    asked: Audited | None
    """The audit of the record's pixel hash, if there is a node."""
    is_drawn: bool


class _BatchCheck:
    """One audit of one batch, with its counts so far."""

    def __init__(
        self,
        auditor: BatchAuditor,
        batch: RegisteredBatch,
        regenerator: Regenerator,
        files: FolderImages | None,
        labels: LabelCheck | None,
    ) -> None:
        self._auditor = auditor
        self._batch = batch
        self._regenerator = regenerator
        self._files = files
        self._labels = labels
        self._counts: Counter[str] = Counter()
        self._not_tried: dict[str, None] = {}
        self._problems: defaultdict[ImageProblem, list[str]] = defaultdict(list)
        self._strays: list[FolderImage] = []
        """The files that are not the image which their name promises."""
        self._absent: dict[str, tuple[bytes, str | None]] = {}
        """For each image that is not in its place, its pixel hash and the name of the file that is."""

    async def run(self) -> BatchAudit:
        done, total = 0, len(self._batch)
        async with aclosing(map_ahead(self._check, self._jobs())) as results:
            async for item in results:
                if item is not None:
                    self._report(item)
                done += 1
                if self._auditor.on_progress is not None:
                    self._auditor.on_progress("audit", done, total)
        if self._files is not None:
            for name in self._files.left_over():
                self._strays.append(await in_thread(self._files.read_one, name))
            self._report_strays()
        return BatchAudit(
            batch=self._batch,
            folder=None if self._files is None else self._files.path,
            network_trusted=self._auditor.trusted is not None,
            present=self._counts["present"],
            excused=self._counts["excused"],
            tried=self._counts["tried"],
            reproduced=self._counts["reproduced"],
            proven=self._counts["proven"],
            not_tried=tuple(self._not_tried),
            problems={
                kind: tuple(sorted(self._problems[kind])) for kind in ImageProblem if kind in self._problems
            },
            labels=self._labels,
            hidden=() if self._files is None else self._files.hidden,
            charts=() if self._files is None else self._files.charts,
            is_misnamed=self._files is not None
            and await in_thread(is_misnamed, self._files.path, self._batch),
            withdrawals_proven=self._counts["withdrawals proven"] == total,
        )

    async def _jobs(self) -> AsyncGenerator[_Job, None]:
        auditor, batch = self._auditor, self._batch
        # Drawn from the files that are there, or an author could thin the sample out with withdrawn records.
        stems = [item.stem for item in batch.images() if self._files is None or self._files.has(item.stem)]
        sample = set(secrets.SystemRandom().sample(stems, min(len(stems), SAMPLE_IMAGES)))
        del stems
        async with AsyncExitStack() as stack:
            audits, members = None, batch.images()
            if auditor.client is not None:
                hashes = each_input(
                    item.hex() for part in batch.parts for item in part.records.pixel_hashes()
                )
                audits = audit_each(auditor.client, hashes, trusted=auditor.trusted, keeper=auditor.keeper)
                stack.push_async_callback(audits.aclose)
            while group := list(islice(members, GROUP_MAX)):
                for member, file in zip(group, await in_thread(self._read_files, group), strict=True):
                    asked = None if audits is None else await anext(audits)
                    yield _Job(member=member, file=file, asked=asked, is_drawn=member.stem in sample)

    def _read_files(self, group: list[BatchMember]) -> list[FolderImage | None]:
        if self._files is None:
            return [None] * len(group)
        names = [self._files.take(member.stem) for member in group]
        files = self._files.read([name for name in names if name is not None])
        return [None if name is None else files[name] for name in names]

    async def _check(self, job: _Job) -> Audited | None:
        """Return the result for an image that is in its place. Any other is noted for the end."""
        member, record, asked = job.member, job.member.record, None if job.asked is None else job.asked.audit
        name, image, claim = record.pixel_hash.hex(), None, own_claim(member, asked)
        if claim is not None and claim.story is not None and claim.story.attested_keys is not None:
            self._counts["withdrawals proven"] += 1
        if self._files is not None:
            file = job.file
            if file is None or file.image is None or not is_file_of(file.image, record):
                await self._note_absent(job, file)
                return None
            name, image = file.name, file.image
        audit = member_audit(member, asked, image, is_trusted=self._auditor.trusted is not None)
        if job.asked is not None and asked is None:
            self._note(ImageProblem.INVALID, name)
            return replace(job.asked, name=name, problem=ImageProblem.INVALID)
        if asked is not None and asked.result is Result.FAILED:
            audit = replace(asked, image=image)
        reproduction = await self._regenerator.check_record(
            await self._regenerator.open_part(member.part.provenance, member.part.seed),
            record,
            image,
            has_pixels=image is None or image.pixel_hash == record.pixel_hash,
            is_drawn=job.is_drawn,
        )
        return self._conclude(name, member, audit, reproduction)

    def _conclude(self, name: str, member: BatchMember, audit: Audit, found: Reproduction) -> Audited:
        self._counts.update(
            present=1,
            tried=int(found.regenerated is not None),
            reproduced=int(bool(found.regenerated)),
            proven=int(found.is_proven),
        )
        if found.regenerated is None:
            self._not_tried[found.text] = None
        changed = None if self._labels is None else self._labels.changed.get(member.stem)
        applies = {
            ImageProblem.NOT_REPRODUCED: found.regenerated is False,
            ImageProblem.UNPROVEN: found.error is not None,
            ImageProblem.RELABELLED: changed is not None,
            _PROBLEMS.get(audit.result): True,
        }
        problems = [problem for problem in ImageProblem if applies.get(problem)]
        for problem in problems:
            self._note(problem, name)
        if changed is not None and audit.result is not Result.FAILED:
            audit = _with_problem(audit, ImageProblem.RELABELLED, f"its labels were changed: {changed}")
        return Audited(name=name, audit=audit.with_reproduction(found), problem=next(iter(problems), None))

    async def _note_absent(self, job: _Job, instead: FolderImage | None) -> None:
        if instead is not None:
            self._strays.append(instead)
        if await self._may_be_absent(job):
            self._counts["excused"] += 1
        else:
            self._absent[job.member.stem] = (
                job.member.record.pixel_hash,
                None if instead is None else instead.name,
            )

    async def _may_be_absent(self, job: _Job) -> bool:
        """Return whether an image was withdrawn or erased. A node must show the signed statement."""
        client = self._auditor.client
        if client is None or job.asked is None:
            return job.member.is_withdrawn or job.member.is_erased
        return await is_proven_gone(client, job.member, job.asked.audit, self._auditor.keeper)

    def _report_strays(self) -> None:
        """Report the files that are not in their places, and then the images that are nowhere in the folder."""
        hashes = {file.image.pixel_hash for file in self._strays if file.image is not None}
        members = self._batch.images() if hashes else ()
        places = {item.record.pixel_hash: item.stem for item in members if item.record.pixel_hash in hashes}
        for file in sorted(self._strays, key=lambda file: file.name):
            if file.image is None:
                self._note(ImageProblem.UNREADABLE, file.name)
                self._report(
                    Audited(name=file.name, audit=None, error=file.error, problem=ImageProblem.UNREADABLE)
                )
                continue
            problem, text = ImageProblem.FOREIGN, "these pixels are not in the batch"
            if (stem := places.get(file.image.digest)) is not None:
                problem, text = ImageProblem.MISPLACED, f"this is the batch's image {stem} under another name"
            self._report_problem(file.name, problem, text, file.image.digest, file.image)
        for stem, (pixel_hash, instead) in sorted(self._absent.items()):
            if pixel_hash in places:
                continue
            if instead is None:
                text = "this image of the batch is missing from the folder"
                self._report_problem(f"{IMAGES}{stem}.png", ImageProblem.MISSING, text, pixel_hash, None)
            else:
                self._note(ImageProblem.MISSING, instead)

    def _report_problem(
        self, name: str, problem: ImageProblem, text: str, digest: bytes, image: AuditedImage | None
    ) -> None:
        is_trusted = self._auditor.trusted is not None
        audit = Audit(
            result=problem.result, digest=digest, image=image, network_trusted=is_trusted, claims=()
        )
        self._note(problem, name)
        self._report(Audited(name=name, audit=_with_problem(audit, problem, text), problem=problem))

    def _note(self, problem: ImageProblem, name: str) -> None:
        self._problems[problem].append(name)

    def _report(self, item: Audited) -> None:
        if self._auditor.on_image is not None:
            prefix = "" if self._files is None else f"{self._files.path}/"
            self._auditor.on_image(replace(item, name=prefix + item.name))


def _with_problem(audit: Audit, problem: ImageProblem, text: str) -> Audit:
    judgement = overruled(audit.judgement or not_found(None, ()), problem.result, Cause.FOLDER_DIFFERS, text)
    return replace(audit, result=judgement.result, judgement=judgement)
