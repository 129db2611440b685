"""Applies the check for secret files to a batch's images."""

from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from functools import partial
from itertools import chain, repeat

from facechain.consensus.base.exit_codes import ExitCode
from facechain.media.dataset.secret_files import START_BYTES, SecretSearch
from facechain.media.files.file_origin import may_be_sheet
from facechain.media.files.image_finder import join_names
from facechain.system.files.file_sources import Source

from .batch_reader import BatchFolder
from .batch_rejection import BatchRejected
from .open_folder_or_archive import open_source


class SheetRefusedError(BatchRejected):
    """A batch has a sheet of real faces, which nothing can allow."""

    exit_code = ExitCode.REFUSED
    code: str = "disclosure-refused"


def possible_sheets(batch: BatchFolder) -> Iterator[str]:
    """Yield the names of the images that have the size of a sheet of real faces."""
    in_runs = chain.from_iterable(repeat((run.width, run.height), run.count) for run in batch.sizes)
    sizes = in_runs if batch.sizes else repeat((batch.width, batch.height), len(batch.names))
    return (name for name, size in zip(batch.names, sizes, strict=True) if may_be_sheet(name, *size))


def check_no_sheet(source: Source, names: Iterable[str], secrets: SecretSearch) -> None:
    """Raise BatchRejected if one of these images is a sheet of real faces."""
    refused = []
    for name in names:
        read = partial(source.read, name)
        if reason := secrets.why_secret(name, read()[:START_BYTES], read):
            refused.append(f"{source.describe(name)} ({reason})")
    if refused:
        raise SheetRefusedError(f"nothing was published because of {join_names(refused)}")


def check_plain_folder(batch: BatchFolder) -> None:
    """Raise BatchRejected if a batch without a file list has a sheet of real faces among its images."""
    if names := list(possible_sheets(batch)):
        listed = batch.source
        with open_source(batch.path, keep_broken=True) if listed is None else nullcontext(listed) as source:
            check_no_sheet(source, sorted(set(names).intersection(source.names)), SecretSearch())


def refuse_files(refused: list[str]) -> None:
    """Raise BatchRejected unless the list, of files with their reasons, is empty."""
    if refused:
        raise BatchRejected(f"nothing was published because of {join_names(refused)}")
