"""The auditor of batches and data sets, which the commands `audit` and `verify` and the Python client all use.

It works through a node, or offline from the proof files of batches. `Auditor.audit_data_set` lists the steps.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.auditing.image.regenerator import RegenerationPolicy
from facechain.client.auditing.trust.batch_nodes import BatchNodes, find_nodes, remembered_nodes
from facechain.client.auditing.trust.cut_off import CutOff, cut_off_warning, find_cut_off
from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
from facechain.client.auditing.trust.untrusted_chain import HeaderFromFuture
from facechain.client.base.asyncio_bridge import in_thread, run_offline
from facechain.client.base.errors import (
    CheckFailedError,
    ExitCode,
    NotFoundError,
    RefusedError,
    UsageError,
)
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.submitting.outbox.store import Outbox
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Step
from facechain.media.dataset.card_check import Listing
from facechain.media.dataset.forms import holds_many
from facechain.media.dataset.layout import IMAGES
from facechain.media.dataset.link import BatchLink
from facechain.media.dataset.reader import Contents, DataSet, open_data_set, open_one_shard, stem_of
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_LIST
from facechain.system.errors import MissingPackageError

from .audit_options import AuditListener, AuditOptions
from .batch_check import check_batch
from .batch_download import BatchPruned, read_registered_batch, read_with_other_parts
from .batch_proofs import ProofReader, choose_proof, claimed_ids, lacks_own_list, merge_proofs
from .claimed_batch import find_folder_batch
from .earlier_proof import earlier_removals, with_removals_of
from .expected_batch import ExpectedBatch
from .fetched_proofs import proofs_inside, with_images_in
from .loose_check import LooseCheck
from .required_list import needs_list
from .results import BatchAudit, DataSetAudit

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.trust.fetched_batches import BatchSource
    from facechain.consensus.audit.batch_evidence import RegisteredBatch


type _Found = tuple[Contents, RegisteredBatch, BatchSource | None]
"""A batch folder with its verified batch, and with its own node and network if it has those."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Auditor(AuditOptions):
    """Audits batches and data sets. Without a node in `trust`, their batches come from proof files."""

    spares_plain_folders: bool = True
    """Whether only the visible images of a data set without batch folders can fail it, as in `audit`.

    Its other files are then only named. `verify` holds every file against the proofs.
    """
    proofs: Sequence[Path | bytes] = ()
    """The proof files that the user named, or their bytes."""
    expected: ExpectedBatch | None = None

    async def audit_data_set(self, path: Path) -> DataSetAudit:
        """Audit a folder, an archive, or a Parquet or Arrow file.

        1. List every file, also the hidden ones and those in inner archives.
        2. Without a node, verify the proof files. With one, note which fetched batches they name.
        3. Find the batch that each batch folder claims to be, verify its registration, and compare it with the link.
        4. Find out what the other files are, and read their tables, which may have labels for the batch folders.
        5. Check each batch folder as a whole: its images, its labels and its other files.
        6. Check each remaining image by its pixels, with its labels.

        Raises:
            UsageError: the data set cannot be read, exceeds a limit, or has no image.
        """
        # 1. List every file.
        async with _opened(path) as data_set:
            is_strict = self.subset or not self.spares_plain_folders or bool(data_set.batches)
            _check_limits(data_set, is_strict=is_strict)
            # 2. Verify the proof files.
            async with self._alterations_first(path, lambda alone: alone.audit_data_set(path)):
                proofs = await in_thread(self._read_proofs, data_set)
            fetched, cut_off = await self._fetched_batches(data_set)
            # 3. Find the batches.
            found, unknown, rest = await self._find_batches(data_set, proofs)
            proofs = self._compare_with_link(path, found, proofs)
            await in_thread(self._require_list, data_set, found, rest, proofs)
            # 4. Sort the other files.
            if rest is not None:
                await in_thread(rest.scan)
                if not (found or len(rest) or rest.damaged):
                    raise _no_image(rest)
            # 5. Check the batch folders.
            batches, in_batches = await self._check_folders(found, rest)
            # 6. Check the remaining images.
            loose = None
            if rest is not None:
                is_strict = self.subset or not self.spares_plain_folders or bool(batches)
                auditor = replace(self, trust=replace(self.trust, client=None)) if fetched else self
                check = LooseCheck(auditor, rest, proofs=fetched or proofs, is_strict=is_strict)
                if not fetched and len(rest):
                    cut_off = await find_cut_off(self.trust.client, self.trust.trust_store)
                loose = await check.run(in_batches, cut_off)
                if loose.images and cut_off is not None:
                    self.listener.note(cut_off.text)
                if not (batches or loose.images):
                    raise _no_image(rest)
        return DataSetAudit(path=path, batches=batches, loose=loose, unknown=unknown)

    async def audit_folder(self, path: Path) -> BatchAudit:
        """Audit a folder or archive that is one batch. Raise NotFoundError if the node does not have that."""
        async with _opened(path) as data_set:
            _check_limits(data_set, is_strict=True)
            async with self._alterations_first(path, lambda alone: alone.audit_folder(path)):
                proofs = await in_thread(self._read_proofs, data_set)
            found = await self._find_batch(data_set.only_batch(), proofs, is_only=True)
            return (await self._check_folders([found], None))[0][0]

    async def audit_named(self, given: BatchLink | bytes | str) -> BatchAudit:
        """Audit the records of the batch that a link, an id or the start of an id names."""
        return await self.audit_found(*await self.find_named(given))

    async def find_named(self, given: BatchLink | bytes | str) -> tuple[RegisteredBatch, BatchSource | None]:
        """Read and verify the batch that a link, an id or the start of an id names. Return it with its source."""
        nodes = await find_nodes(self.trust, given)

        async def read(there: NodeAndNetwork) -> RegisteredBatch:
            if isinstance(given, BatchLink):
                return await read_with_other_parts(
                    there.node, given.batch, trusted=there.trusted, trust_store=there.trust_store
                )
            return await self.read_batch(nodes.source.batch, there)

        return await self._read_at_first(nodes, read)

    async def audit_found(self, batch: RegisteredBatch, source: BatchSource | None) -> BatchAudit:
        """Audit the records of a verified batch, on the node and network that it came from."""
        async with self.trust.of(source) as there:
            return await replace(self, trust=there).audit_records(batch)

    async def _read_at_first(
        self, nodes: BatchNodes, read: Callable[[NodeAndNetwork], Awaitable[RegisteredBatch]]
    ) -> tuple[RegisteredBatch, BatchSource | None]:
        """Read a batch from the first node that has it. Notify the listener if a fallback node was used."""
        async with nodes:
            there, batch = await nodes.first(read)
        for note in nodes.notes(there):
            self.listener.note(note)
        return batch, there.source

    async def read_batch(self, batch: bytes, there: NodeAndNetwork | None = None) -> RegisteredBatch:
        """Read the batch that the id of a part or a group means. A group that the user sent means the user's parts."""
        there = there or self.trust
        parts: Sequence[bytes] = ()
        if there.trusted == self.trust.trusted and there.data_dir is not None:
            parts = await in_thread(Outbox.of(there.data_dir).parts_of, batch)
        return await read_registered_batch(
            there.node, parts or batch, trusted=there.trusted, trust_store=there.trust_store
        )

    async def audit_records(self, batch: RegisteredBatch) -> BatchAudit:
        """Audit the pixel hashes of a verified batch, and no files."""
        return await check_batch(self, batch, None)

    async def audit_proven_batch(self, batch_id: bytes) -> BatchAudit:
        """Audit the pixel hashes of the batch with this id by the given proof files, without a node.

        Raises:
            CheckFailedError: a proof is invalid, or none is about this batch.
        """
        reader = ProofReader(trust=self.trust, headers=self.headers, on_proof=self.listener.proof)
        async with self._alterations_first(batch_id.hex(), lambda alone: alone.audit_proven_batch(batch_id)):
            batches = merge_proofs([await in_thread(reader.read_one, proof) for proof in self.proofs], ())
        for batch in batches:
            if batch_id in {batch.id, batch.plain_id, *(part.id for part in batch.parts)}:
                source = self.trust.of_proof(batch.id, batch.provenance.network_id).source
                return await self.audit_found(batch, source)
        raise CheckFailedError(
            f"the proof is for batch {batches[0].id.hex()}, not for {batch_id.hex()}",
            advice="pass the hash that was used to save the proof, or the batch's folder",
        )

    @asynccontextmanager
    async def _alterations_first(
        self, subject: Path | str, audit: Callable[[Auditor], Awaitable[BatchAudit | DataSetAudit]]
    ) -> AsyncIterator[None]:
        """Repeat `audit` without headers that are dated in the future, so that a slow clock hides no alteration."""
        try:
            yield
        except HeaderFromFuture as error:
            found = await audit(replace(self, headers=None, listener=AuditListener()))
            if found.exit_code == ExitCode.FAILED:
                raise CheckFailedError(
                    f"{subject} does not match its proof",
                    advice="run the verification again without the headers to see why",
                ) from error
            raise

    def _read_proofs(self, data_set: DataSet) -> list[RegisteredBatch]:
        if self.trust.client is not None:
            return []
        return ProofReader(
            trust=self.trust, given=self.proofs, headers=self.headers, on_proof=self.listener.proof
        ).read(data_set)

    def _compare_with_link(
        self, path: Path, found: Sequence[_Found], proofs: list[RegisteredBatch]
    ) -> list[RegisteredBatch]:
        """Compare each batch folder with the batch in the user's link, and report any mismatch.

        Return the proofs that may be used for images outside batch folders. If the link's batch is required,
        only the proofs of that batch are returned.
        """
        if (expected := self.expected) is None:
            return proofs
        own = list(filter(expected.matches, proofs))
        claimed = [(folder.path, batch) for folder, batch, _ in found]
        if not found:
            claimed = [(path, batch) for batch in (own if own and expected.is_required else proofs)]
        for place, batch in claimed:
            if (text := expected.compare(place, batch, subset=self.subset)) is not None:
                self.listener.other_batch(text)
        for batch in own if expected.is_required else ():
            if (text := expected.doubt_about_author(batch)) is not None:
                self.listener.note(text)
        return own if expected.is_required else proofs

    def _require_list(
        self,
        data_set: DataSet,
        found: Sequence[_Found],
        rest: Contents | None,
        proofs: Sequence[RegisteredBatch],
    ) -> None:
        """Refuse a copy of the link's batch of which any visible file would not be compared with its file list."""
        if self.expected is None or not self.expected.is_required or self.subset:
            return
        if not any(map(needs_list, proofs)) or not holds_many(data_set.path):
            return
        unlisted = [folder for folder, *_ in found if not folder.is_listed]
        if rest is not None and (not found or any(rest.visible_names())):
            unlisted.append(rest)
        if not unlisted or any(map(lacks_own_list, unlisted)):  # the latter fails later, with a full report
            return
        inner = [str(folder.path) for folder, *_ in found if folder.is_listed]
        step = (
            f"pass {inner[0]} directly, since that folder contains the file list"
            if inner
            else "fetch the batch into a new folder"
        )
        raise CheckFailedError(
            f"cannot compare {data_set.path} with the file list that the author signed: {OWN_LIST} or the "
            "files that `fetch` writes next to it are missing",
            advice=Step(step, ". To check only the images, pass --subset"),
        )

    async def _fetched_batches(self, data_set: DataSet) -> tuple[list[RegisteredBatch], CutOff | None]:
        """Return the fetched batches of other networks that the proof files of a data set without batch folders name.

        Each comes from its remembered node. The images are then compared with these batches alone, and are not looked up
        on their networks. Also return why one of those nodes may have missed blocks, if one may.
        """
        if self.trust.client is None or data_set.batches:
            return [], None
        contents = data_set.divide(())[1]
        inside = await in_thread(proofs_inside, contents)
        proofs = {named: proof for named, proof in inside.items() if self.trust.of_proof(*named).source}
        batches, cut_offs = [], []
        for batch, network in await in_thread(with_images_in, contents, proofs):
            parts = [part.evidence.batch.statement.id for part in proofs[batch, network].parts]
            nodes, read = await remembered_nodes(self.trust, batch, network), partial(_read_parts, parts)
            found, source = (
                (await read(self.trust), None) if nodes is None else await self._read_at_first(nodes, read)
            )
            async with self.trust.of(source) as there:
                cut_offs.append(await find_cut_off(there.node, there.trust_store))
                found = await read(there)  # the node may have caught up meanwhile
            batches.append(found)
            if batches[-1].id != batch:
                raise CheckFailedError(
                    f"a proof file in {data_set.path} claims to be for batch {batch.hex()}, but contains "
                    "different parts"
                )
        return batches, max(filter(None, cut_offs), key=lambda cut_off: cut_off.lacks_blocks, default=None)

    async def _find_batches(
        self, data_set: DataSet, proofs: Sequence[RegisteredBatch]
    ) -> tuple[list[_Found], dict[Path, ExitCode], Contents | None]:
        """Return the batch folders, those whose batches the node cannot show, and all other files if there are any."""
        if len(proofs) == 1 and not data_set.batches and _has_layout_of(data_set, proofs[0]):
            return [await self._find_batch(data_set.only_batch(), proofs, is_only=True)], {}, None
        folders, rest = data_set.divide(data_set.batches)
        if self.subset and self.trust.client is None:  # without its list, a folder has only images to compare
            with_lists = (item for item in folders if not item.is_listed or OWN_LIST in item.names)
            folders, rest = data_set.divide(
                [item.location for item in with_lists if item.location is not None]
            )
        found, unknown = [], {}
        for folder in folders:
            try:
                found.append(await self._find_batch(folder, proofs, is_only=len(folders) == 1))
            except (BatchPruned, NotFoundError) as error:
                unknown[folder.path] = (
                    ExitCode.UNVOUCHED if isinstance(error, BatchPruned) else error.exit_code
                )
                self.listener.note(f"{error}. Its images are audited one by one.")
        if unknown:
            rest = data_set.divide([folder.location for folder, *_ in found if folder.location is not None])[
                1
            ]
        return found, unknown, rest if rest.names or not found else None

    async def _find_batch(
        self, folder: Contents, proofs: Sequence[RegisteredBatch], *, is_only: bool
    ) -> _Found:
        trust = self.trust
        if trust.client is None:
            batch = await in_thread(partial(choose_proof, folder, proofs, is_only=is_only))
            return folder, batch, trust.of_proof(batch.id, batch.provenance.network_id).source
        claimed = await in_thread(claimed_ids, folder)
        nodes = None if claimed is None else await remembered_nodes(trust, *claimed)
        if nodes is not None:
            batch, source = await self._read_at_first(nodes, partial(_read_folders_batch, folder))
            # The folder's files can name the fetched batch and still lead to another one.
            if nodes.source.batch in {batch.id, batch.plain_id}:
                is_further = source is not None and source.node != nodes.source.node
                return folder, await self._despite_lag(batch, folder, source, is_further=is_further), source
        batch = await _read_folders_batch(folder, trust)
        return folder, await self._despite_lag(batch, folder, None, is_further=False), None

    async def _despite_lag(
        self, batch: RegisteredBatch, folder: Contents, source: BatchSource | None, *, is_further: bool
    ) -> RegisteredBatch:
        """Add the withdrawals from the folder's own proof files to a batch, if the node may be behind.

        A node may be behind if it is a fallback node (`is_further`), or is cut off from its network. It is
        behind if its chain ends below the auditor's checkpoint.
        """
        if batch.result is Result.UNVOUCHED:
            return batch
        async with self.trust.of(source) as there:
            if not (is_further or batch.is_from_lagging_node) and await cut_off_warning(there.node) is None:
                return batch
            return with_removals_of(batch, await earlier_removals(there, batch, folder.path))

    async def _check_folders(
        self, found: list[_Found], rest: Contents | None
    ) -> tuple[tuple[BatchAudit, ...], Listing]:
        """Check the batch folders, and list their files for a card among the `rest`. This empties `found`."""
        batches, listing = [], Listing()
        while found:  # each folder's tables are dropped when it is done
            folder, batch, source = found.pop(0)
            await in_thread(folder.scan, rest)
            self.listener.start(folder, is_plain=False)
            async with self.trust.of(source) as there:
                batches.append(await check_batch(replace(self, trust=there), batch, folder))
            self.listener.batch(batches[-1])
            if rest is not None and folder.location is not None:
                listing.add(folder, folder.location.prefix)
        return tuple(batches), listing


async def _read_parts(parts: Sequence[bytes], there: NodeAndNetwork) -> RegisteredBatch:
    return await read_registered_batch(
        there.node, parts, trusted=there.trusted, trust_store=there.trust_store
    )


async def _read_folders_batch(folder: Contents, there: NodeAndNetwork) -> RegisteredBatch:
    return await find_folder_batch(there.node, folder, trusted=there.trusted, trust_store=there.trust_store)


@asynccontextmanager
async def _opened(path: Path) -> AsyncIterator[DataSet]:
    with ExitStack() as stack:
        try:
            shard = await in_thread(partial(open_one_shard, path, error=BatchRejected))
            opening = open_data_set(path, error=BatchRejected) if shard is None else nullcontext(shard)
            yield await in_thread(stack.enter_context, opening)
        except MissingPackageError as error:
            raise RefusedError(error.message, advice=advice_of(error)) from error


def _check_limits(data_set: DataSet, *, is_strict: bool) -> None:
    """Refuse a data set with an inner archive that exceeds a limit, unless that only lies beside a folder's images."""
    if not data_set.over_limit:
        return
    if is_strict or data_set.is_tar or data_set.divide(())[1].has_shards():
        raise data_set.over_limit[0]


def _has_layout_of(data_set: DataSet, batch: RegisteredBatch) -> bool:
    """Return whether a folder without a registration file is laid out as this batch's folder."""
    stems = {stem_of(name) for name in data_set.source.names if name.startswith(f"{IMAGES}/")}
    return any(member.stem in stems for member in batch.images())


def _no_image(contents: Contents) -> UsageError:
    remarks = [f"{name} ({remark})" if remark else name for name, remark in contents.not_checked.items()]
    others = remarks or list(contents.visible_names())
    return BatchRejected(
        f"{contents.path} contains no image" + (f", only {join_names(others)}" if others else "")
    )


def offline_auditor(
    proofs: Sequence[Path | bytes],
    *,
    regenerate: bool | None,
    subset: bool,
    network: Path | str | None,
    headers: Path | None,
    data_dir: Path | None,
    listener: AuditListener,
    policy: RegenerationPolicy | None = None,
    expected: ExpectedBatch | None = None,
) -> Auditor:
    """Return the auditor for the command `verify`, which works without a node.

    The arguments are those of `verify_data_set`. If `policy` is given, `regenerate` is ignored. A policy can
    also allow generators other than `portraits`.
    """
    trust = NodeAndNetwork.offline(network, data_dir)
    return Auditor(
        trust=trust if expected is None else trust.with_network_of(expected.link),
        expected=expected,
        policy=policy or RegenerationPolicy(regenerate=regenerate),
        subset=subset,
        spares_plain_folders=False,
        proofs=proofs,
        headers=headers,
        listener=listener,
    )


def verify_data_set(
    path: Path,
    proofs: Sequence[Path | bytes] = (),
    *,
    regenerate: bool | None = None,
    subset: bool = False,
    batch: BatchLink | None = None,
    network: Path | str | None = None,
    headers: Path | None = None,
    data_dir: Path | None = None,
    on_image: Callable[[Audited], object] | None = None,
    on_progress: Callable[[str, int, int], object] | None = None,
) -> DataSetAudit:
    """Audit a data set without a node.

    The arguments are those of `verify_proof` and `NodeClient.audit_data_set`. `proofs` lists the proof files
    of the data set's batches. If it is empty, the proof files inside the data set are used.

    The network of each fetched batch is recorded in `data_dir`. Unless you pass `network`, that network is
    trusted when the batch's proof is verified.

    `batch` is a link from `read_link`. If it is given, the data set must be exactly that batch and version.

    Raises:
        UsageError: a file is malformed, or a proof is missing.
        CheckFailedError: a proof or the headers are invalid, or belong to another network or another batch.
    """
    auditor = offline_auditor(
        proofs,
        expected=None if batch is None else ExpectedBatch(link=batch, is_required=True),
        regenerate=regenerate,
        subset=subset,
        network=network,
        headers=headers,
        data_dir=data_dir,
        listener=AuditListener(on_image, on_progress),
    )
    return run_offline(auditor.audit_data_set(path))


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
    auditor = offline_auditor(
        [proof],
        regenerate=regenerate,
        subset=False,
        network=network,
        headers=headers,
        data_dir=data_dir,
        listener=AuditListener(on_image, on_progress),
    )
    return run_offline(auditor.audit_folder(folder))
