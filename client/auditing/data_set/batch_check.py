"""Audits a batch as a whole: its folder or its records, through a node or offline.

The images are checked as they are read, a few at a time, and only counts and the names of bad images are kept. With
a node, each image's own proof is verified too, because the node's list of withdrawals is only its word.
"""

import secrets
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from facechain.client.auditing.image.audit import Audit
from facechain.client.auditing.image.bulk_audit import Audited, ImageProblem, OrdinaryHash, audited
from facechain.client.auditing.image.bulk_inputs import AuditInput
from facechain.client.auditing.image.regeneration_result import Reproduction, overruled
from facechain.client.auditing.image.regenerator import SAMPLE_IMAGES, Regenerator, map_ahead
from facechain.client.auditing.trust.cut_off import CutOff, ask_again, find_cut_off
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.base.versions import newer_version
from facechain.consensus.audit.judgement import Result, not_found
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.audit.revocation import Cause
from facechain.media.dataset.attachments import RecordedFile, pieces_of, recorded_list
from facechain.media.dataset.card_check import check_card
from facechain.media.dataset.layout import IMAGES
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.portraits.recipe import names_portraits
from facechain.system.errors import FileRejected

from .batch_proofs import ProofReader, lacks_own_list
from .claimed_batch import is_misnamed
from .exact_folder import with_exactness
from .file_matching import BatchMatcher, Match, Stray, moved
from .image_stream import from_thread, with_audits
from .list_matching import ListMatcher, open_list_matcher
from .member_audit import is_proven_gone, member_audit, own_claim, repeats_erased_image
from .required_list import is_list_erased
from .results import BatchAudit, RegenerationTally

if TYPE_CHECKING:
    from facechain.client.auditing.image.image_reading import AuditedImage
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.media.dataset.reader import Contents

    from .audit_options import AuditOptions

_PROBLEMS: Final = {
    Result.FAILED: ImageProblem.INVALID,
    Result.WITHDRAWN: ImageProblem.WITHDRAWN,
    Result.DISPUTED: ImageProblem.DISPUTED,
    Result.UNVOUCHED: ImageProblem.UNVOUCHED,
}


async def check_batch(options: AuditOptions, batch: RegisteredBatch, folder: Contents | None) -> BatchAudit:
    """Check a folder against a verified batch or, without a folder, the batch's pixel hashes."""
    cut_off = await find_cut_off(options.trust.client, options.trust.trust_store)
    files: BatchMatcher | ListMatcher | None = None
    if folder is not None and folder.is_listed:
        options = replace(options, subset=options.subset or folder.is_one_shard)
        files = await open_list_matcher(folder, batch, options.trust.client, subset=options.subset)
    elif folder is not None:
        files = await in_thread(partial(BatchMatcher, folder, batch, subset=options.subset))
        await files.find_published_labels(options.trust.client)
    with Regenerator(options.trust.client, options.policy) as regenerator:
        found = await _BatchCheck(options, batch, regenerator, files, cut_off).run()
    cut_off = await ask_again(cut_off, options.trust.client, options.trust.trust_store)
    return replace(
        found,
        newer_version=await newer_version(options.trust.client, batch.parts[0].id),
        cut_off=None if cut_off is None else cut_off.text,
        lacks_blocks=cut_off is not None and cut_off.lacks_blocks,
    )


class _Job(NamedTuple):
    member: BatchMember
    match: Match | None = None
    """The image's file. None if it is absent, or if no folder is audited."""
    is_drawn: bool = False
    asked: Audited | OrdinaryHash | None = None
    """The audit of the record's pixel hash, if there is a node."""


def _without_model(
    unchecked: tuple[str, ...], folder: Contents, model: PublishedModel | None
) -> tuple[str, ...]:
    """Return the `unchecked` file names without the model's file, if that file has the registered hash."""
    if model is not None and model.name in unchecked:
        with suppress(FileRejected), folder.open(model.name) as file:
            if RecordedFile.of_pieces(pieces_of(file)) == model.content:
                return tuple(name for name in unchecked if name != model.name)
    return unchecked


class _BatchCheck:
    """One audit of one batch, with its counts so far."""

    def __init__(
        self,
        options: AuditOptions,
        batch: RegisteredBatch,
        regenerator: Regenerator,
        files: BatchMatcher | ListMatcher | None,
        cut_off: CutOff | None,
    ) -> None:
        self._cut_off = cut_off
        self._options = options
        self._trust = options.trust
        self._batch = batch
        self._regenerator = regenerator
        self._files = files
        self._counts: Counter[str] = Counter()
        self._tally = RegenerationTally()
        self._registrations = RegistrationTally.of_batch(batch, ())
        self._not_bare: list[str] = []
        self._passed: set[tuple[bytes, bool]] = set()
        """The kinds of unchanged file for which a check has already passed.

        A kind is a pair of the part's id and the file's `is_bare_png` flag.
        """
        self._problems: defaultdict[ImageProblem, list[str]] = defaultdict(list)

    async def run(self) -> BatchAudit:
        needs_each = self._may_regenerate() or self._options.listener.needs_every_image
        jobs = self._present()
        try:
            await self._work_on(
                jobs, self._check if needs_each else self._check_or_count, may_wait=self._may_regenerate()
            )
        finally:
            with suppress(ValueError):  # after a second cancellation, a thread may still be taking a job
                jobs.close()  # ends the worker processes
        if self._files is None:
            return self._result()
        for stray in sorted(self._files.strays, key=lambda stray: stray.name):
            self._report_stray(stray)
        await self._work_on(
            self._absent(self._files), self._check_absent, may_wait=self._trust.client is not None
        )
        return await in_thread(self._with_files, self._result(), self._files)

    def _result(self) -> BatchAudit:
        counts, registrations = self._counts, self._registrations
        if not registrations.images:
            registrations = RegistrationTally.of_batch(self._batch, self._batch.images())
        return BatchAudit(
            batch=self._batch,
            folder=None,
            network_trusted=self._trust.trusted is not None,
            present=counts["present"],
            moved=counts["moved"],
            excused=counts["excused"],
            tried=self._tally.tried,
            reproduced=self._tally.reproduced,
            proven=self._tally.proven,
            not_tried=tuple(self._tally.not_tried),
            problems={
                kind: tuple(sorted(self._problems[kind])) for kind in ImageProblem if kind in self._problems
            },
            labels=None,
            hidden=(),
            charts=(),
            is_misnamed=False,
            withdrawals_proven=self._trust.client is not None and not counts["withdrawals not proven"],
            is_list_true=not counts["listed wrongly"],
            is_subset=self._options.subset,
            source=self._trust.source,
            registrations=registrations,
        )

    def _with_files(self, found: BatchAudit, files: BatchMatcher | ListMatcher) -> BatchAudit:
        if isinstance(files, ListMatcher):
            return files.added_to(replace(found, further_data=self._tally.further_data))
        contents = files.contents
        labels = files.check_labels()  # the card's check needs to know which tables were compared in full
        card = check_card(contents, [registered_terms(part.provenance) for part in self._batch.parts])
        not_checked = contents.unchecked_files(card.loaded_anyway)
        found = replace(
            found,
            folder=contents.path,
            labels=labels,
            card=card,
            hidden=contents.hidden,
            charts=tuple(contents.charts),
            not_checked=_without_model(not_checked, contents, PublishedModel.of(self._batch.provenance)),
            further_data=self._tally.further_data | files.further_data,
            causes=files.causes(),
            is_misnamed=is_misnamed(contents, self._batch),
            lacks_file_list=recorded_list(self._batch.provenance) is not None,
            is_list_removed=not self._options.subset
            and lacks_own_list(contents)
            and not is_list_erased(self._batch),
            lacks_published_labels=files.lacks_published_labels(labels),
        )
        proofs = ProofReader(trust=self._trust, headers=self._options.headers)
        return with_exactness(found, contents, self._not_bare, proofs)

    def _present(self) -> Generator[_Job]:
        # Drawn from the files that are there, or an author could thin the sample out with withdrawn records.
        stems = (
            [member.stem for member in self._batch.images()]
            if self._files is None
            else list(self._files.places)
        )
        sample = set(secrets.SystemRandom().sample(stems, min(len(stems), SAMPLE_IMAGES)))
        if self._files is None:
            yield from (
                _Job(member=member, is_drawn=member.stem in sample) for member in self._batch.images()
            )
            return
        others = 0
        for match in self._files.matches():
            is_drawn = match.member.stem in sample
            if match.member.stem not in self._files.places:
                # Their number is not known in advance. These are the images that reservoir sampling admits.
                others += 1
                is_drawn = secrets.randbelow(others) < SAMPLE_IMAGES
            yield _Job(member=match.member, match=match, is_drawn=is_drawn)

    def _absent(self, files: BatchMatcher | ListMatcher) -> Iterator[_Job]:
        """Yield the absent images. Of a subset, which may lack any, only those count that are said to be gone."""
        for stem, member in files.members.items():
            if stem not in files.found and (
                not self._options.subset or member.is_withdrawn or member.is_erased
            ):
                yield _Job(member=member)

    async def _work_on(
        self, jobs: Iterator[_Job], check: Callable[[_Job], Awaitable[Audited | None]], *, may_wait: bool
    ) -> None:
        files = self._files
        total = len(self._batch) if files is None or not self._options.subset else len(files.contents)
        asked = self._asked(jobs)
        results = map_ahead(check, asked) if may_wait else _map_in_turn(check, asked)
        async with aclosing(results):
            async for item in results:
                if item is not None:
                    self._report(item)
                self._counts["done"] += 1
                self._options.listener.progress(self._counts["done"], total)

    def _may_regenerate(self) -> bool:
        """Return whether the check of an image may wait for a generator."""
        policy = self._options.policy
        return bool(policy.regenerate) or any(names_portraits(part.provenance) for part in self._batch.parts)

    async def _asked(self, jobs: Iterator[_Job]) -> AsyncGenerator[_Job]:
        """Take the jobs in a thread, since that reads the files, and add the node's answer to each."""
        if self._trust.client is None:
            async with aclosing(from_thread(jobs)) as taken:
                async for job in taken:
                    yield job
            return
        async with aclosing(with_audits(self._trust, jobs, _pixel_hash_of)) as pairs:
            async for job, asked in pairs:
                yield job._replace(asked=asked)

    def _own_proof(self, job: _Job) -> Audit | None:
        """Return the audit of a job's pixel hash, and count it if it cannot rule out a withdrawal."""
        asked = None if job.asked is None else audited(job.asked).audit
        claim = own_claim(job.member, asked)
        if claim is None or claim.provenance is None or claim.provenance.attested_keys is None:
            self._counts["withdrawals not proven"] += 1
        return asked

    async def _check_or_count(self, job: _Job) -> Audited | None:
        """Check an image, or only count it and return None if an equivalent file has already passed.

        Without a generator, all unchanged files of a part get the same result, unless their own proofs show
        something about them. That result is therefore built only for the first file.
        """
        member, match = job.member, job.match
        if match is None or not _is_unchanged(match) or member.index in member.part.withdrawn:
            return await self._check(job)
        if job.asked is not None and not _proves_nothing_else(job.asked, member):
            return await self._check(job)
        kind = (member.part.id, match.image.is_bare_png)
        if kind in self._passed:
            self._count_present(match.name, member, match)
            return None
        found = await self._check(job)
        if found.problem is None:
            self._passed.add(kind)
        return found

    def _count_present(self, name: str, member: BatchMember, match: Match | None) -> None:
        self._registrations.add(member.part.provenance, member.record.pixel_hash)
        self._counts["present" if match is None or match.is_in_place else "moved"] += 1
        if match is not None and not match.image.is_bare_png:
            self._not_bare.append(name)

    async def _check(self, job: _Job) -> Audited:
        member, record, asked = job.member, job.member.record, self._own_proof(job)
        name, image = (
            (record.pixel_hash.hex(), None) if job.match is None else (job.match.name, job.match.image)
        )
        if job.asked is not None and asked is None:
            self._note(ImageProblem.INVALID, name)
            return replace(audited(job.asked), name=name, problem=ImageProblem.INVALID)
        if asked is not None and asked.result is Result.FAILED:
            audit = replace(asked, image=image)
        else:
            audit = member_audit(member, asked, image, is_trusted=self._trust.trusted is not None)
        self._counts["listed wrongly"] += audit.result is Result.WITHDRAWN and not member.is_withdrawn
        reproduction = await self._regenerator.check_record(
            await self._regenerator.open_part(member.part.provenance, member.part.seed),
            record,
            image,
            has_pixels=image is None or image.pixel_hash == record.pixel_hash,
            is_drawn=job.is_drawn,
            read=None if job.match is None else job.match.read,
        )
        self._count_present(name, member, job.match)
        return self._conclude(name, job.match, audit, reproduction)

    def _conclude(self, name: str, match: Match | None, audit: Audit, found: Reproduction) -> Audited:
        is_moved, changed = (
            match is not None and not match.is_in_place,
            "" if match is None else match.changed,
        )
        self._tally.add(name, found)
        applies = {
            ImageProblem.NOT_REPRODUCED: found.regenerated is False,
            ImageProblem.UNPROVEN: found.error is not None,
            ImageProblem.MISPLACED: is_moved and not self._options.subset,
            ImageProblem.RELABELLED: bool(changed),
            _PROBLEMS.get(audit.result): True,
        }
        problems = [problem for problem in ImageProblem if applies.get(problem)]
        for problem in problems:
            self._note(problem, name)
        if match is not None and audit.result is not Result.FAILED:
            if changed:
                audit = with_problem(audit, Result.ALTERED, f"its labels were changed: {changed}")
            if ImageProblem.MISPLACED in problems:
                audit = with_problem(audit, Result.ALTERED, moved(match.member))
        return Audited(name=name, audit=audit.with_reproduction(found), problem=next(iter(problems), None))

    async def _check_absent(self, job: _Job) -> Audited | None:
        """Excuse an image that was withdrawn or erased. A node must show the signed statement."""
        member, client, asked = job.member, self._trust.client, self._own_proof(job)
        is_listed = member.is_withdrawn or member.is_erased
        is_gone = (
            is_listed
            if client is None
            else await is_proven_gone(client, member, asked, self._trust.trust_store)
            or await repeats_erased_image(client, member, asked)
        )
        self._counts.update({"excused": int(is_gone), "listed wrongly": int(is_listed and not is_gone)})
        if is_gone or self._options.subset:
            return None
        if self._files is not None and (instead := self._files.places.get(member.stem)) is not None:
            self._note(ImageProblem.MISSING, instead)  # that file has a line of its own
            return None
        name, text = f"{IMAGES}/{member.stem}.png", "this image of the batch is missing from the folder"
        if isinstance(self._files, ListMatcher):
            name = self._files.path_of(member)
        return self._problem(name, ImageProblem.MISSING, text, member.record.pixel_hash, None)

    def _report_stray(self, stray: Stray) -> None:
        if stray.image is not None:
            self._report(
                self._problem(stray.name, stray.problem, stray.text, stray.image.digest, stray.image)
            )
        else:
            self._note(stray.problem, stray.name)
            self._report(undecoded(stray.name, stray.problem, stray.text, stray.error))

    def _problem(
        self, name: str, problem: ImageProblem, text: str, digest: bytes, image: AuditedImage | None
    ) -> Audited:
        is_trusted = self._trust.trusted is not None
        audit = Audit(
            result=problem.result, digest=digest, image=image, network_trusted=is_trusted, claims=()
        )
        self._note(problem, name)
        return Audited(name=name, audit=with_problem(audit, problem.result, text), problem=problem)

    def _note(self, problem: ImageProblem, name: str) -> None:
        self._problems[problem].append(name)

    def _report(self, item: Audited) -> None:
        prefix = "" if self._files is None else self._files.contents.subject_prefix
        is_from_link = self._trust.source is not None and self._trust.source.is_from_link
        self._options.listener.image(
            replace(item.despite(self._cut_off), name=prefix + item.name, network_from_link=is_from_link)
        )


async def _map_in_turn(
    check: Callable[[_Job], Awaitable[Audited | None]], jobs: AsyncGenerator[_Job]
) -> AsyncGenerator[Audited | None]:
    """Run the checks one after another, and yield their results.

    This replaces `map_ahead` for checks that never wait, and saves its two tasks for each check.
    """
    async with aclosing(jobs):
        async for job in jobs:
            yield await check(job)


def _is_unchanged(match: Match) -> bool:
    """Return whether a file's bytes, pixels, path and labels are all as registered."""
    image, record = match.image, match.member.record
    has_hashes = (image.file_hash, image.pixel_hash) == (record.file_hash, record.pixel_hash)
    return has_hashes and match.is_in_place and not match.changed


def _proves_nothing_else(asked: Audited | OrdinaryHash, member: BatchMember) -> bool:
    """Return whether a node's proofs show this very record, and that nobody has withdrawn or attested the image."""
    return isinstance(asked, OrdinaryHash) and any(
        (item.shared.provenance.batch, item.record_index) == (member.part.id, member.index)
        and item.shared.provenance.attested_keys is not None
        for item in asked.proofs.siblings
    )


def _pixel_hash_of(job: _Job) -> AuditInput:
    return AuditInput(name=job.member.stem, read=partial(bytes, job.member.record.pixel_hash))


def undecoded(name: str, problem: ImageProblem, text: str, error: ClientError | None) -> Audited:
    """Return the result for a file that has no hashes: because of `error`, or because it is foreign."""
    return Audited(name=name, audit=None, error=error or CheckFailedError(text), problem=problem)


def with_problem(audit: Audit, result: Result, text: str) -> Audit:
    """Return an image's audit with a worse result, which is due to the data set that it is in."""
    judgement = overruled(audit.judgement or not_found(None, ()), result, Cause.FOLDER_DIFFERS, text)
    return audit.with_judgement(judgement)
