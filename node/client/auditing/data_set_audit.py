"""Audits a data set in any form, through a node or offline from the proof files of its batches.

Each batch folder in it is audited as a whole (`batch_audit`), and all other images by their pixels (`loose_audit`).
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....media.dataset.card_check import Listing
from ....media.dataset.label_tables import TABLE_SUFFIXES
from ....media.dataset.layout import IMAGES, batch_at, find_batches
from ....media.dataset.reader import Contents, DataSet, open_data_set, stem_of
from ....media.errors import FileRejected, MissingPackageError
from ....media.files.image_finder import is_folder_or_archive, join_names
from ....media.files.nested_archives import open_container
from ...settings.data_dir import DataDir
from ..base.asyncio_bridge import in_thread, run_offline
from ..base.errors import ExitCode, NotFoundError, RefusedError, UsageError
from ..batch.batch_rejection import BatchRejected
from .batch_audit import BatchAuditor
from .batch_folder import find_folder_batch, named_in
from .batch_proof_files import ProofReader, choose_proof
from .data_set_result import DataSetAudit
from .loose_audit import LooseCheck
from .regenerator import RegenerationPolicy
from .registered_batch import BatchPruned
from .trust_store import read_network, trust_store

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import RegisteredBatch
    from .batch_result import BatchAudit
    from .batch_sources import BatchSources
    from .bulk_audit import Audited
    from .fetched_batches import BatchSource

_TABLE_SUFFIXES: Final = (*TABLE_SUFFIXES, ".parquet", ".arrow")


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetAuditor:
    """Audits data sets. Without a node in `auditor`, their batches come from proof files, which `proofs` reads."""

    auditor: BatchAuditor
    proofs: ProofReader | None = None
    sources: BatchSources | None = None
    """Gives each folder of a fetched batch its remembered node and network. Other images never get those."""
    on_start: Callable[[Contents], object] = lambda _contents: None
    """Called with each batch folder, and with the rest, before its images are read."""
    on_batch: Callable[[BatchAudit], object] = lambda _found: None
    on_loose_image: Callable[[Audited, bool], object] | None = None
    """Called like `LooseCheck`'s `on_image`. The images in batch folders go to the auditor's `on_image`."""
    on_note: Callable[[str], object] = lambda _text: None

    async def audit(self, path: Path) -> DataSetAudit:
        """Audit a folder, an archive, or a Parquet or Arrow file. Raise UsageError if it has no image."""
        async with _opened(path) as data_set:
            return await self._audit(data_set)

    async def audit_unless_plain(self, path: Path) -> DataSetAudit | None:
        """Audit a data set. Return None for a folder or zip archive that has only image files, without labels."""
        try:
            async with _opened(path) as data_set:
                if not (self.auditor.subset or await in_thread(_is_data_set, data_set)):
                    return None
                return await self._audit(data_set)
        except BatchRejected:
            # A hidden folder or an archive beyond the limits does not stop the audit of a folder's own images.
            if self.auditor.subset or not await in_thread(_has_no_batch, path):
                raise
        return None

    async def audit_folder(self, path: Path) -> BatchAudit:
        """Audit a folder or archive that is one batch. Raise NotFoundError if the node does not have that."""
        async with _opened(path) as data_set:
            folder = data_set.only_batch()
            proofs = await in_thread(self._read_proofs, data_set)
            return await self._audit_batch(folder, *await self._batch_of(folder, proofs, is_only=True))

    def _read_proofs(self, data_set: DataSet) -> list[RegisteredBatch]:
        return [] if self.proofs is None else self.proofs.read(data_set)

    async def _batch_of(
        self, folder: Contents, proofs: Sequence[RegisteredBatch], *, is_only: bool
    ) -> tuple[RegisteredBatch, BatchSource | None]:
        auditor = self.auditor
        if auditor.client is None:
            return await in_thread(lambda: choose_proof(folder, proofs, is_only=is_only)), None
        sources, named = self.sources, await in_thread(named_in, folder)
        if sources and named and (source := await sources.remembered(named.batch, named.network_id)):
            async with sources.connect(source) as client:
                batch = await find_folder_batch(
                    client, folder, trusted=source.network, keeper=sources.keeper(source)
                )
            # The folder's files can name the fetched batch and still lead to another one.
            if batch.id == source.batch:
                return batch, source
        batch = await find_folder_batch(
            auditor.client, folder, trusted=auditor.trusted, keeper=auditor.keeper
        )
        return batch, None

    async def _audit_batch(
        self, folder: Contents, batch: RegisteredBatch, source: BatchSource | None
    ) -> BatchAudit:
        if self.sources is None:
            return await self.auditor.audit(batch, folder)
        async with self.sources.auditor(self.auditor, source) as auditor:
            return await auditor.audit(batch, folder)

    async def _audit(self, data_set: DataSet) -> DataSetAudit:
        proofs = await in_thread(self._read_proofs, data_set)
        if len(proofs) == 1 and not data_set.batches and _has_layout_of(data_set, proofs[0]):
            folders, rest = [data_set.only_batch()], None
        else:
            folders, rest = data_set.divide(data_set.batches)
        found, unknown = [], {}
        for folder in folders:
            try:
                found.append((folder, await self._batch_of(folder, proofs, is_only=len(folders) == 1)))
            except (BatchPruned, NotFoundError) as error:
                unknown[folder.path] = (
                    ExitCode.UNVOUCHED if isinstance(error, BatchPruned) else error.exit_code
                )
                self.on_note(f"{error}. Its images are audited one by one.")
        if unknown:
            rest = data_set.divide([folder.location for folder, _ in found if folder.location is not None])[1]
        if rest is not None and found and not rest.names:
            rest = None
        del folders
        if rest is not None:
            await in_thread(rest.scan)
            if not (found or len(rest) or rest.damaged):
                raise _no_image(rest)
        batches, in_batches = [], Listing()
        while found:  # each folder's tables are dropped when it is done
            folder, (batch, source) = found.pop(0)
            await in_thread(folder.scan, rest)
            self.on_start(folder)
            batches.append(await self._audit_batch(folder, batch, source))
            self.on_batch(batches[-1])
            if rest is not None and folder.location is not None:
                in_batches.add(folder, folder.location.prefix)
        loose = None
        if rest is not None:
            is_strict = self.auditor.subset or self.auditor.client is None or bool(batches)
            self.on_start(rest)
            check = LooseCheck(
                self.auditor, rest, proofs=proofs, is_strict=is_strict, on_image=self.on_loose_image
            )
            loose = await check.run(in_batches)
            if not (batches or loose.images):
                raise _no_image(rest)
        return DataSetAudit(path=data_set.path, batches=tuple(batches), loose=loose, unknown=unknown)


@asynccontextmanager
async def _opened(path: Path) -> AsyncIterator[DataSet]:
    with ExitStack() as stack:
        try:
            yield await in_thread(stack.enter_context, open_data_set(path, error=BatchRejected))
        except MissingPackageError as error:
            raise RefusedError(error.message, advice=error.hint) from error


def _is_data_set(data_set: DataSet) -> bool:
    """Return whether a source has more than image files: batch folders, shards, or tables that belong to its images."""
    if data_set.batches or not is_folder_or_archive(data_set.path):
        return True
    contents = data_set.divide(())[1]
    if contents.has_shards() or contents.has_sidecars():
        return True
    if not any(name.lower().endswith(_TABLE_SUFFIXES) for name in contents.visible_names()):
        return False
    contents.scan()
    return bool(contents.tables or contents.columnar or contents.damaged)


def _has_no_batch(path: Path) -> bool:
    """Return whether a folder or zip archive is known to have no batch folder, or cannot be listed at all."""
    if not is_folder_or_archive(path) or (path.is_dir() and batch_at(path)):
        return False
    with suppress(FileRejected), open_container(path, keep_broken=True) as source:
        return not find_batches(source)
    return True


def _has_layout_of(data_set: DataSet, batch: RegisteredBatch) -> bool:
    """Return whether a folder without a registration file is laid out as this batch's folder."""
    stems = {stem_of(name) for name in data_set.source.names if name.startswith(f"{IMAGES}/")}
    return any(member.stem in stems for member in batch.images())


def _no_image(contents: Contents) -> UsageError:
    remarks = [f"{name} ({remark})" if remark else name for name, remark in contents.not_checked.items()]
    others = remarks or list(contents.visible_names())
    return UsageError(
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
    on_image: Callable[[Audited], object] | None = None,
    on_progress: Callable[[str, int, int], object] | None = None,
) -> DataSetAuditor:
    """Return an auditor that asks no node. The arguments are those of `verify_data_set`."""
    directory = None if data_dir is None else DataDir(root=data_dir)
    trusted = read_network(network, directory)
    keeper = None if directory is None else trust_store(trusted, directory)
    auditor = BatchAuditor(
        client=None,
        trusted=trusted,
        keeper=keeper,
        policy=RegenerationPolicy(regenerate=regenerate),
        subset=subset,
        on_image=on_image,
        on_progress=on_progress,
    )
    return DataSetAuditor(
        auditor=auditor,
        proofs=ProofReader(given=proofs, trusted=trusted, keeper=keeper, headers=headers),
        on_loose_image=None if on_image is None else lambda item, _is_file: on_image(item),
    )


def verify_data_set(
    path: Path,
    proofs: Sequence[Path | bytes] = (),
    *,
    regenerate: bool | None = None,
    subset: bool = False,
    network: Path | str | None = None,
    headers: Path | None = None,
    data_dir: Path | None = None,
    on_image: Callable[[Audited], object] | None = None,
    on_progress: Callable[[str, int, int], object] | None = None,
) -> DataSetAudit:
    """Audit a data set without a node. The arguments are those of `verify_proof` and `NodeClient.audit_data_set`.

    `proofs` has the proof files of its batches. Without any, those inside the data set are used.

    Raises:
        UsageError: a file is malformed, or a proof is lacking.
        CheckFailedError: a proof or the headers are invalid, or belong to another network.
    """
    auditor = offline_auditor(
        proofs,
        regenerate=regenerate,
        subset=subset,
        network=network,
        headers=headers,
        data_dir=data_dir,
        on_image=on_image,
        on_progress=on_progress,
    )
    return run_offline(auditor.audit(path))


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
        on_image=on_image,
        on_progress=on_progress,
    )
    return run_offline(auditor.audit_folder(folder))
