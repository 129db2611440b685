"""Turns a batch from `produce --private` into a public one, when its author submits it with `--disclose withheld`.

The folder stays a private batch's, so that no later command publishes it unasked. The result is a new registration,
which passes the whole gate.
"""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import RefusedError, UsageError
from facechain.client.batch.stated_details import has_fixed_terms, with_details
from facechain.client.submitting.checks.submission import PendingLabels
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.consensus.audit.batch_versions import REPLACES_DETAIL
from facechain.media.dataset.label_commitment import commit_to_labels
from facechain.media.dataset.people import portrait_columns
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.dataset.table import CLUSTER, FILE_NAME, image_stem, read_metadata
from facechain.media.dataset.title import TITLE_DETAIL
from facechain.media.disclosure import Disclosure
from facechain.media.portraits.options import PortraitOptions
from facechain.system.data_dir import DataDir
from facechain.system.errors import ConfigError

if TYPE_CHECKING:
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.request import SubmitRequest


def as_published(outbox: Outbox, folder: BatchFolder, request: SubmitRequest) -> BatchFolder:
    """Return a private batch as a public one if the request asks for that, and any other batch unchanged.

    Raises:
        RefusedError: the batch cannot be published in this way, or its seed is not in the data directory.
    """
    is_asked = request.is_named and Disclosure.WITHHELD in request.disclose and not request.is_private
    if request.publish_labels and (folder.public or not is_asked or not folder.path.is_dir()):
        raise UsageError(
            "--publish-labels applies only when you publish the folder of a private batch with --disclose withheld",
            advice="for any other batch, pass that option to `facechain produce`",
        )
    if folder.public or not is_asked:
        return folder
    if not has_fixed_terms(folder):
        raise RefusedError(
            f"nothing was published, because {folder.path} has anonymised photographs, which are always private",
            advice="leave out --disclose withheld",
        )
    if request.unpublished or not request.upload:
        option = "--unpublished" if request.unpublished else "--no-objects"
        raise RefusedError(
            f"nothing was published, because {folder.path} was produced as a private batch, which can only be "
            "published in full",
            advice=f"leave out --disclose withheld to keep it private, or {option} to publish it",
        )
    seeds = _seeds(outbox, request)
    seed = None if folder.seed_commitment is None else seeds.private_seed(folder.seed_commitment)
    if folder.seed_commitment is not None and seed is None:
        raise RefusedError(
            f"nothing was published, because the seed of {folder.path} is not in this data directory",
            advice="use the data directory with which you produced the batch, or copy the seed to "
            f"{seeds.folder / folder.seed_commitment.hex()}.seed",
        )
    return _with_registered_details(outbox, replace(folder, public=True, seed=seed), request.network)


def with_published_labels(
    outbox: Outbox, folder: BatchFolder, request: SubmitRequest
) -> tuple[BatchFolder, PendingLabels]:
    """Return the batch that records the author's own labels, and the files from which the node would serve them."""
    rows = {image_stem(row): row for row in read_metadata(folder.path)}
    rows = {stem: rows.get(stem, {FILE_NAME: name}) for name in folder.names if (stem := Path(name).stem)}
    derived = {FILE_NAME, CLUSTER}
    for stage in folder.stages:
        with suppress(ConfigError):  # it is not the generation of portraits
            derived.update(
                portrait_columns(bytes(32), 0, PortraitOptions.from_details(dict(stage.details)), "")
            )
    names = dict.fromkeys(name for row in rows.values() for name in row if name not in derived)
    if not names:
        return folder, PendingLabels()

    def encode(salt: bytes) -> tuple[tuple[str, ...], bytes]:
        columns = {name: [row.get(name) for row in rows.values()] for name in names}
        labels = PublishedLabels.of(list(rows), columns, salt)
        return labels.columns, labels.encode()

    salted_by = (
        _seeds(outbox, request).label_secret(may_create=not request.is_dry_run),
        folder.manifest_hash,
    )
    files: dict[Path, bytes] = {}
    details, columns = commit_to_labels(
        folder.path, rows.values(), list(names), salted_by, encode, write=files.__setitem__
    )
    return with_details(folder, details, option="--publish-labels"), PendingLabels(
        columns=columns, files=files
    )


def _seeds(outbox: Outbox, request: SubmitRequest) -> SeedStore:
    return SeedStore(folder=(request.data_dir or DataDir(root=outbox.data_dir)).seeds)


def _with_registered_details(outbox: Outbox, folder: BatchFolder, network: bytes | None) -> BatchFolder:
    """Add the title and the predecessor that `submit` gave the private registration, since the folder lacks them."""
    details = {
        name: value
        for saved, draft in BatchIndex(outbox).with_any([folder.manifest_hash])
        if saved.is_signed and draft.manifest_hash == folder.manifest_hash and not draft.public
        if network in {None, draft.network}
        for name, value in draft.batch_details
        if name in {TITLE_DETAIL, REPLACES_DETAIL}
    }
    return with_details(folder, details, option="--disclose withheld") if details else folder
