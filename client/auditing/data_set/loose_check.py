"""Audits the images of a data set that no registration file assigns to a batch, with their labels.

Each image is judged by its pixels, as a single one is. Its labels must fit one of its valid registrations. The batches
of those registrations are then named, each with how many of its images are there.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.image.audit import Audit
from facechain.client.auditing.image.bulk_audit import Audited, ImageProblem, audited
from facechain.client.auditing.image.bulk_inputs import AuditInput
from facechain.client.auditing.image.regenerator import Regenerator, map_ahead
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import CheckFailedError, ClientError, ExitCode, NotFoundError
from facechain.client.submitting.lookups.batch_parts import published_seed
from facechain.consensus.audit.combine_registrations import Result, deciding_registration
from facechain.consensus.audit.judgement import judgement_of
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset import layout
from facechain.media.dataset.attachments import recorded_list
from facechain.media.dataset.card_check import Listing, check_card
from facechain.media.dataset.chain_labels import PartLabels
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.table import TABLE_BYTES_MAX
from facechain.media.portraits.recipe import CannotRegenerate, checked_seed, names_portraits
from facechain.system.errors import FileRejected

from .batch_check import undecoded, with_problem
from .batch_download import BatchPruned, read_registered_batch
from .batch_proofs import lacks_own_list
from .file_matching import OTHER_FORMAT, why_foreign
from .image_stream import DecodedEntry, decode_entries, from_thread, with_audits
from .label_comparison import Fit, LabelComparison
from .member_audit import member_audit
from .required_list import is_list_erased
from .results import BatchShare, LooseAudit, RegenerationTally, most_severe_code, severity_of

if TYPE_CHECKING:
    from facechain.client.auditing.image.image_reading import AuditedImage
    from facechain.client.auditing.trust.cut_off import CutOff
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.consensus.audit.batch_evidence import BatchMember, BatchPart, RegisteredBatch
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.media.dataset.reader import Contents, Entry

    from .audit_options import AuditOptions

BATCHES_NAMED: Final = 100
"""Most batches that are downloaded to say whether they are complete. A marking service has one for every few images."""
_UNREGISTERED: Final = frozenset({ImageProblem.FOREIGN, Result.NOT_FOUND, Result.ALTERED})
IN_NO_PROOF: Final = "these pixels are in none of the batches whose proofs were given"


class LooseCheck:
    """One audit of the images that are in no batch folder."""

    def __init__(
        self, options: AuditOptions, contents: Contents, *, proofs: Sequence[RegisteredBatch], is_strict: bool
    ) -> None:
        """Prepare the audit of scanned contents.

        Args:
            options: has the node, the trust anchors and the options.
            contents: the files.
            proofs: the batches that images may belong to, if there is no node.
            is_strict: whether hidden images, those in other formats and tar archives that cannot be opened are
                audited. They are only named otherwise.
        """
        self._options = options
        self._trust = options.trust
        self._contents = contents
        self._proofs = proofs
        self._is_strict = is_strict
        is_erased = bool(proofs) and all(map(is_list_erased, proofs))
        self._needs_list = not (options.subset or is_erased) and lacks_own_list(contents)
        self._is_plain = not (is_strict or proofs or self._needs_list) and contents.is_plain()
        self._is_list = self._is_plain and not options.listener.sums_up_plain_folders
        self._labels = LabelComparison(contents)
        self._parts = {
            part.id: PartLabels(part.provenance, part.seed) for batch in proofs for part in batch.parts
        }
        self._opening = asyncio.Lock()
        self._counts: Counter[str] = Counter()
        self._codes: set[int] = set()
        self._tally = RegenerationTally()
        self._registrations = RegistrationTally()
        self._causes: dict[str, str] = {}
        self._failures: defaultdict[str, list[str]] = defaultdict(list)
        self._severities: dict[str, int] = {}
        """The rank of the most severe exit code among the images with each failure."""
        self._present: defaultdict[bytes, set[int]] = defaultdict(set)
        """The positions of the images that are there, by the id of every part that has them."""
        self._chosen: dict[bytes, Provenance] = {}
        """The parts whose labels the images have."""
        self._by_author: dict[bytes, Provenance] = {}
        """The parts in which the author of an image's deciding registration has registered it."""

    async def run(self, in_batches: Listing, cut_off: CutOff | None) -> LooseAudit:
        """Audit every image, and then the card, which can also lead to the files `in_batches`."""
        options, contents = self._options, self._contents
        options.listener.start(contents, is_plain=self._is_plain)
        with Regenerator(self._trust.client, options.policy) as regenerator:
            for part in (part for batch in self._proofs for part in batch.parts):
                await regenerator.open_part(part.provenance, part.seed)
            async with aclosing(map_ahead(partial(self._check, regenerator), self._audits())) as results:
                async for entry, item in results:
                    self._count(entry, item, cut_off)
        shares, unnamed = ((), 0) if self._is_list else await self._shares()
        terms = [registered_terms(provenance) for provenance in self._chosen.values()]
        card = await in_thread(check_card, contents, terms, in_batches)
        unchecked = card.loaded_anyway
        if card.problems and not (self._is_strict or contents.columnar):
            # A plain folder of images may have any card. It is named, and fails nothing.
            unchecked += tuple(name for name in layout.GUIDE_FILES if name in contents.names)
            card = replace(card, problems=())
        if not (self._is_strict or contents.columnar):
            # Its tables may likewise mention any path.
            unchecked += tuple(table for table, _ in contents.tables.leading_out)
            contents.tables.leading_out.clear()
        await self._excuse_listed_tables()
        untied = (row.table.name for _, row in contents.tables.untied)
        labels = self._labels.result(problems=(), not_compared=untied, is_missing=False)
        if labels.problems or card.problems or self._needs_list:
            self._codes.add(ExitCode.FAILED)
        if labels.undecodable:
            self._codes.add(ExitCode.UNVOUCHED)
        has_passed = self._codes == {ExitCode.OK}
        lacks_blocks = has_passed and cut_off is not None and cut_off.lacks_blocks
        return LooseAudit(
            path=contents.path,
            network_trusted=self._trust.trusted is not None or any(share.source for share in shares),
            images=self._counts["images"] + self._counts["skipped"],
            tried=self._tally.tried,
            reproduced=self._tally.reproduced,
            proven=self._tally.proven,
            not_tried=tuple(self._tally.not_tried),
            failures={result: tuple(self._failures[result]) for result in self._worst_first()},
            labels=labels,
            card=card,
            not_checked=contents.unchecked_files(unchecked),
            not_compared=contents.uncompared_files(labels.tables, contents.unchecked_files(unchecked)),
            further_data=self._tally.further_data,
            causes=self._causes | contents.remarks(),
            shares=shares,
            unnamed_parts=unnamed,
            exit_code=ExitCode.UNVOUCHED if lacks_blocks else ExitCode(most_severe_code(self._codes)),
            lacks_blocks=lacks_blocks,
            is_plain=self._is_plain,
            is_list_removed=self._needs_list,
            registrations=self._registrations,
        )

    async def _excuse_listed_tables(self) -> None:
        """Let tables in an unknown encoding pass if they are, byte for byte, in a folder that the author published."""
        undecodable, client = self._contents.tables.undecodable, self._trust.client
        for part, provenance in self._by_author.items():
            if not undecodable or client is None:
                return
            with suppress(ClientError, FileRejected):
                if (recorded := recorded_list(provenance)) and (batch := await self._batch_of(part)):
                    files = FileList.of(await download_list(client, batch.parts[0].id, recorded))
                    for name in await in_thread(self._among, files, list(undecodable)):
                        del undecodable[name]

    def _among(self, files: FileList, names: Sequence[str]) -> list[str]:
        listed = {file.digest for file in files.attachments()}
        return [name for name in names if sha256(self._contents.read(name, TABLE_BYTES_MAX)) in listed]

    def _worst_first(self) -> list[str]:
        return sorted(self._failures, key=lambda failure: (-self._severities[failure], failure))

    def _entries(self) -> Iterator[Entry]:
        """Yield the images that are audited, and name the others."""
        contents, has_shards = self._contents, self._contents.has_shards()
        for entry in contents.entries():
            if self._is_strict or entry.is_row or contents.is_in_shard(entry.name):
                yield entry
            elif entry.is_hidden:
                contents.not_checked[entry.name] = "it is a hidden image"
            elif entry.is_other_format:
                contents.not_checked[entry.name] = "it is an image"
            elif entry.name in contents.unopened and not has_shards:
                contents.not_checked[entry.name] = contents.unopened[entry.name]
            else:
                taken = contents.without_link(entry) if self._is_list else entry
                name = contents.subject_prefix + entry.name
                if self._is_plain and self._options.listener.has_result(name, taken.read):
                    self._counts["skipped"] += 1
                else:
                    yield taken

    async def _audits(self) -> AsyncGenerator[tuple[Entry, Audited]]:
        prefix = self._contents.subject_prefix
        items = decode_entries(self._entries(), prefix)
        if self._trust.client is None:
            index = await in_thread(_ProofIndex, self._proofs, self._trust)
            results = ((item.entry, index.audit(prefix + item.entry.name, item)) for item in items)
            async with aclosing(from_thread(results)) as taken:
                async for result in taken:
                    yield result
            return

        def as_input(item: DecodedEntry) -> AuditInput:
            return AuditInput(name=prefix + item.entry.name, read=partial(_image_of, item))

        async with aclosing(with_audits(self._trust, items, as_input)) as pairs:
            async for item, answer in pairs:
                entry, found = item.entry, audited(answer)
                yield entry, replace(found, problem=ImageProblem.FOREIGN) if entry.is_other_format else found

    async def _check(self, regenerator: Regenerator, pair: tuple[Entry, Audited]) -> tuple[Entry, Audited]:
        entry, item = pair
        if item.audit is None or item.problem is not None:
            return pair
        audit = await regenerator.check_audit(item.audit, entry.read)
        deciding = None if audit.judgement is None else audit.judgement.deciding
        if audit.result is not Result.VERIFIED or audit.judgement is None or deciding is None:
            self._note_present(audit)
            return entry, replace(item, audit=audit)
        valid = sorted(audit.judgement.claims, key=lambda claim: claim is not deciding)
        provenances = [
            claim.provenance
            for claim in valid
            if claim.provenance is not None and claim.result is Result.VERIFIED
        ]
        for provenance in provenances:
            self._present[provenance.batch].add(provenance.record_index)
            if provenance.author == provenances[0].author:
                self._by_author.setdefault(provenance.batch, provenance)
        provenance, fit = await self._best_fit(regenerator, entry, provenances)
        self._chosen.setdefault(provenance.batch, provenance)
        self._registrations.add(provenance, provenance.record.pixel_hash)
        self._labels.note(entry.name, entry.rows, fit)
        if not fit.differences:
            return entry, replace(item, audit=audit)
        audit = with_problem(audit, Result.ALTERED, f"its labels were changed: {fit.differences}")
        return entry, replace(item, audit=audit, problem=ImageProblem.RELABELLED)

    def _note_present(self, audit: Audit) -> None:
        """Count a registered image that did not pass as being there. An edited copy is not the registered image."""
        if audit.is_copy:
            return
        if (primary := audit.provenance) is not None:
            self._registrations.add(primary, primary.record.pixel_hash)
        for provenance in filter(None, (claim.provenance for claim in audit.claims)):
            self._present[provenance.batch].add(provenance.record_index)

    async def _best_fit(
        self, regenerator: Regenerator, entry: Entry, provenances: Sequence[Provenance]
    ) -> tuple[Provenance, Fit]:
        """Choose the registration with which an image's labels are compared.

        The default is the first of `provenances`, which decides the image's result. Anybody can register the
        same pixels again, so another registration replaces it only under two conditions. It must cover at
        least the same labels. And its seed, from which the labels are derived, must not generate a different
        image.

        Labels that another key has published on the node can explain a difference, but never cause one.
        """
        best, best_fit = provenances[0], await self._compare(entry, provenances[0], from_node=True)
        for provenance in provenances[1:] if entry.rows else ():
            is_authors = provenance.author == provenances[0].author
            fit = await self._compare(entry, provenance, from_node=is_authors or bool(best_fit.differences))
            covers_more = fit.checked > best_fit.checked and (is_authors or names_portraits(provenance))
            if covers_more or (
                fit.checked >= best_fit.checked and best_fit.differences and not fit.differences
            ):
                part = await regenerator.open_part(provenance)
                found = await regenerator.check_record(
                    part, provenance.record, None, has_pixels=True, is_drawn=True, read=entry.read
                )
                if found.regenerated is not False:
                    best, best_fit = provenance, fit
        return best, best_fit

    async def _compare(self, entry: Entry, provenance: Provenance, *, from_node: bool) -> Fit:
        if provenance.batch not in self._parts and entry.rows:
            async with self._opening:
                if provenance.batch not in self._parts:
                    self._parts[provenance.batch] = PartLabels(provenance, await self._seed(provenance))
        if not entry.rows:
            return Fit()
        part, stem = self._parts[provenance.batch], f"{provenance.record.generator_index:08d}"
        if from_node:
            await self._labels.find_published(self._trust.client, provenance.batch, part.published)
        return self._labels.compare(entry.rows, part, provenance.record, stem, from_node=from_node)

    async def _seed(self, provenance: Provenance) -> bytes | None:
        """Return a part's public seed. Without it, the labels that follow from it are named as not checked."""
        if self._trust.client is not None and provenance.header.public and provenance.header.micro_batch:
            with suppress(ClientError, DecodeError, CannotRegenerate):
                return checked_seed(provenance, await published_seed(self._trust.client, provenance.batch))
        return None

    def _count(self, entry: Entry, item: Audited, cut_off: CutOff | None) -> None:
        found = None if item.audit is None else item.audit.reproduction
        self._codes.add(item.exit_code)
        self._counts["images"] += 1
        if item.exit_code is not ExitCode.OK:
            self._failures[failure := _failure_of(item)].append(entry.name)
            self._severities[failure] = max(self._severities.get(failure, 0), severity_of(item.exit_code))
        if item.audit is None:
            self._causes[entry.name] = self._contents.cause_of(entry.name, item.error)
        elif item.audit.image is not None and _failure_of(item) in _UNREGISTERED:
            self._causes[entry.name] = why_foreign(item.audit.image)
        if found is not None:
            self._tally.add(entry.name, found, needs_reason=item.exit_code is ExitCode.OK)
        listener = self._options.listener
        listener.image(
            item.despite(cut_off), is_loose_file=not (entry.is_row or self._contents.is_in_shard(entry.name))
        )
        listener.progress(self._counts["images"] + self._counts["skipped"], len(self._contents))

    async def _shares(self) -> tuple[tuple[BatchShare, ...], int]:
        """Return how much of each chosen batch is there, and the number of batches that are not named."""
        shares, named = list[BatchShare](), set[bytes]()
        for part in sorted(self._chosen, key=lambda part: (-len(self._present[part]), part)):
            if part not in named and len(shares) < BATCHES_NAMED and (batch := await self._batch_of(part)):
                named.update(item.id for item in batch.parts)
                shares.append(self._share_of(batch))
                self._registrations.name_batch(batch)
        batch_ids = self._registrations.batch_ids()
        return tuple(shares), len({batch_ids[part] for part in self._chosen.keys() - named})

    async def _batch_of(self, part: bytes) -> RegisteredBatch | None:
        """Return the whole batch of a part, or the part alone if the others are not on the chain."""
        if self._trust.client is None:
            return next(batch for batch in self._proofs if any(item.id == part for item in batch.parts))
        for whole in (True, False):
            with suppress(NotFoundError, BatchPruned):
                return await read_registered_batch(
                    self._trust.client,
                    part,
                    trusted=self._trust.trusted,
                    trust_store=self._trust.trust_store,
                    whole=whole,
                )
        return None

    def _share_of(self, batch: RegisteredBatch) -> BatchShare:
        present = {part: self._present.get(part.id, set()) for part in batch.parts}
        excused = sum(len((part.withdrawn | part.erased) - found) for part, found in present.items())
        trust = self._trust.of_proof(batch.id, batch.provenance.network_id) if self._proofs else self._trust
        return BatchShare(
            batch=batch, present=sum(map(len, present.values())), excused=excused, source=trust.source
        )


class _ProofIndex:
    """Finds an image in the batches of proof files."""

    def __init__(self, batches: Sequence[RegisteredBatch], trust: NodeAndNetwork) -> None:
        self._is_trusted = trust.trusted is not None
        self._sources: dict[BatchPart, BatchSource] = {}
        """The parts whose network is trusted only because their batch was fetched from there."""
        self._by_pixels: dict[bytes, list[BatchMember]] = {}
        self._by_file: dict[bytes, BatchMember] = {}
        for batch in sorted(batches, key=lambda batch: batch.provenance.height):
            if (source := trust.of_proof(batch.id, batch.provenance.network_id).source) is not None:
                self._sources |= dict.fromkeys(batch.parts, source)
            for member in batch.images():
                self._by_pixels.setdefault(member.record.pixel_hash, []).append(member)
                self._by_file.setdefault(member.record.file_hash, member)

    def audit(self, name: str, item: DecodedEntry) -> Audited:
        if item.image is None:
            problem = ImageProblem.FOREIGN if item.error is None else ImageProblem.UNREADABLE
            return undecoded(name, problem, OTHER_FORMAT, item.error)
        image = item.image.without_pixels()
        members = self._by_pixels.get(image.digest, [])
        if not members and image.is_lossy and image.file_hash in self._by_file:
            members = [self._by_file[image.file_hash]]
        if not members:
            audit = Audit(
                result=Result.FAILED,
                digest=image.digest,
                image=image,
                network_trusted=self._is_trusted,
                claims=(),
            )
            return Audited(
                name=name, audit=with_problem(audit, Result.FAILED, IN_NO_PROOF), problem=ImageProblem.FOREIGN
            )
        # A registration on the user's own network goes before any on the network of a link.
        own = [member for member in members if member.part not in self._sources and member.part.claim.voucher]
        members = own if own and self._sources else members
        source = next(filter(None, (self._sources.get(member.part) for member in members)), None)
        is_trusted = self._is_trusted or source is not None
        audit, *others = (member_audit(member, None, image, is_trusted=is_trusted) for member in members)
        if others:
            claims = tuple(claim for each in (audit, *others) for claim in each.claims)
            judged = tuple(claim.judged for claim in claims if claim.judged is not None)
            judgement = judgement_of(judged, deciding_registration(judged))
            audit = replace(audit, claims=claims).with_judgement(judgement)
        return Audited(name=name, audit=audit, network_from_link=source is not None and source.is_from_link)


def _image_of(item: DecodedEntry) -> AuditedImage:
    if item.image is None:
        raise item.error or CheckFailedError(OTHER_FORMAT)
    return item.image


def _failure_of(item: Audited) -> str:
    if item.problem is not None:
        return item.problem.value
    if item.audit is None:
        return (ImageProblem.UNREADABLE if item.exit_code is ExitCode.USAGE else ImageProblem.INVALID).value
    if item.audit.regenerated is False:
        return ImageProblem.NOT_REPRODUCED.value
    return ImageProblem.UNPROVEN.value if item.is_unproven else item.audit.result.value
