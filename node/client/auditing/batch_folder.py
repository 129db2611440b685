"""Recognises a batch folder, lists its files, and finds the registered batch that it claims to be.

Nothing in the folder is believed. It only suggests a batch, whose records then come from the chain.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from posixpath import splitext
from typing import TYPE_CHECKING, Final

from ....consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES
from ....consensus.base.hashing import HASH_BYTES
from ....consensus.image_records import RECORD_BYTES
from ....media.dataset.registration_file import REGISTRATION_FILE, FolderRegistration, read_registration
from ....media.errors import FileRejected
from ....media.files.file_names import system_prefix_of
from ....media.files.file_sources import HEAD_BYTES, FolderSource, Source, read_path
from ....media.files.image_finder import is_image
from ....media.formats.identification import format_of
from ....media.pixels.png_batch_hashing import hash_png_batch
from ....media.verdict.examine_image import hash_image
from ..base.asyncio_bridge import in_thread
from ..base.errors import NotFoundError, UsageError
from ..batch.batch_rejection import BatchRejected
from .image_reading import AuditedImage, read_image
from .registered_batch import read_registered_batch
from .registration_evidence import CLAIMS_MAX

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import RegisteredBatch
    from ..base.low_level_client import NodeApi
    from .trust_store import TrustStore

IMAGES: Final = "images/"
CHARTS: Final = frozenset(
    f"clustering/{name}.png"
    for name in ("clusters-pca", "clusters-umap", "cluster-sizes", "cluster-medoids", "cluster-descriptions")
)
"""The charts that `produce` draws. Any other image in a batch folder must belong to the batch."""
_SMALL_FILE_BYTES: Final = 2**16
_DESCRIPTION_BYTES_MAX: Final = 2**24


def is_batch_folder(path: Path) -> bool:
    """Return whether `produce` or `fetch` wrote a folder. Other programs' files of the same names do not count."""
    return any(
        b'"facechain-' in _read_if_possible(path / name, _DESCRIPTION_BYTES_MAX).replace(b"\0", b"")
        for name in (REGISTRATION_FILE, "batch.json")
    )


def _read_if_possible(path: Path, max_bytes: int) -> bytes:
    with suppress(OSError, FileRejected):
        if path.is_file():
            return read_path(str(path), max_bytes, FileRejected)
    return b""


async def find_folder_batch(
    client: NodeApi, folder: Path, *, trusted: bytes | None, keeper: TrustStore | None
) -> RegisteredBatch:
    """Return the batch that a folder's registration file names or, without one, that has the folder's records.

    If no batch has exactly those records, the oldest with its last or first image is taken, so that the differences
    get reported.

    Raises:
        NotFoundError: the node knows no such batch.
    """

    async def read(batch: bytes | Sequence[bytes], *, whole: bool = True) -> RegisteredBatch:
        return await read_registered_batch(client, batch, trusted=trusted, keeper=keeper, whole=whole)

    named = await in_thread(_named_in, folder)
    if named is not None:
        with suppress(NotFoundError):  # it may have been registered again, or on another network too
            whole = not await in_thread(is_fetched_part, folder, named.parts[0])
            return await read(named.parts if len(named.parts) > 1 else named.parts[0], whole=whole)
    records = await in_thread(_read_if_possible, folder / "records.bin", MAX_BATCH_PROOF_BYTES)
    nearest = None
    for record in (records[-RECORD_BYTES:], records[:RECORD_BYTES]) if len(records) >= RECORD_BYTES else ():
        registrations = await client.registrations(record[:HASH_BYTES])
        for part_id in filter(None, (item.batch for item in registrations[:CLAIMS_MAX])):
            with suppress(NotFoundError):
                batch = await read(part_id)
                if b"".join(part.records.packed for part in batch.parts) == records:
                    return batch
                nearest = nearest or batch
    if nearest is None:
        where = "" if named is None else f"; the folder names network {named.network_id.hex()}"
        raise NotFoundError(f"the batch in {folder} is not on this node's chain{where}")
    return nearest


def is_fetched_part(folder: Path, part: bytes) -> bool:
    """Return whether a folder was fetched by the id of `part`, and so does not claim to hold the other parts."""
    named = _named_in(folder)
    return named is not None and named.batch == part and not (folder / "batch.json").exists()


def is_misnamed(folder: Path, batch: RegisteredBatch) -> bool:
    """Return whether a folder's registration file names another batch, network or author."""
    named = _named_in(folder)
    return named is not None and not (
        (named.batch, named.network_id) == (batch.id, batch.provenance.network_id)
        and named.author in batch.authors
    )


def _named_in(folder: Path) -> FolderRegistration | None:
    try:
        return read_registration(folder)
    except FileRejected as error:
        raise UsageError(error.message, advice=error.hint) from error


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderImage:
    """An image file of a batch folder, with its hashes or the reason why it has none."""

    name: str
    """Its path inside the folder."""
    image: AuditedImage | None
    error: UsageError | None = None


def _hidden_images(folder: Path, hidden: Sequence[str]) -> Iterator[str]:
    """Yield the images among and below the `hidden` names in `images/`, and whatever there could conceal one.

    Only the content counts, because macOS names a file of metadata after its image: `._00000000.png`.
    """
    names = [name for name in hidden if name.startswith(IMAGES)]
    while names:
        name = names.pop()
        path = folder / name
        try:
            if path.is_file():
                with path.open("rb") as file:
                    if format_of(file.read(HEAD_BYTES)) is not None:
                        yield name
            elif path.is_dir() and path.is_symlink():
                yield name
            elif path.is_dir():
                inner = FolderSource(path, error=BatchRejected)
                names += (f"{name}/{below}" for below in (*inner.names, *inner.litter))
        except OSError:
            yield name  # reading it reports the problem


class FolderImages:
    """Hands out each image file of a batch folder once, so that those which no record asks for are left over."""

    def __init__(self, path: Path, source: Source) -> None:
        self.path = path
        self._source = source
        self._by_stem: dict[str, str] = {}
        self._hidden_images = frozenset(_hidden_images(path, source.litter))
        self._others = list(self._hidden_images)
        reported = {system_prefix_of(name) for name in self._hidden_images}
        self.hidden = tuple(name for name in source.litter if name not in reported)
        """The hidden files and folders that are left out."""
        self.charts = tuple(name for name in source.names if name in CHARTS)
        for name in source.names:
            if name in CHARTS or not (is_image(source, name) or (path / name).is_dir()):
                continue
            if self._by_stem.setdefault(splitext(name)[0], name) != name:
                self._others.append(name)

    def has(self, stem: str) -> bool:
        """Return whether `take` would return a file."""
        return IMAGES + stem in self._by_stem

    def take(self, stem: str) -> str | None:
        """Return the name of the file in the place of the image `stem`, or None if there is none."""
        return self._by_stem.pop(IMAGES + stem, None)

    def left_over(self) -> list[str]:
        """Return the names of the images that were not taken, and of links to folders, which could hold some."""
        return sorted((*self._by_stem.values(), *self._others))

    def read(self, names: Sequence[str]) -> dict[str, FolderImage]:
        """Decode and hash a few files: small plain PNGs together, which is faster, and the others one at a time."""
        small: list[tuple[str, bytes]] = []
        for name in names:
            with suppress(FileRejected):
                small.append((name, self._source.read(name, max_bytes=_SMALL_FILE_BYTES)))
        found = {}
        for position, pixels, look in hash_png_batch([data for _, data in small]):
            name, data = small[position]
            image = hash_image(data, f"{self.path}/{name}", pixels, look=look, note=None)
            found[name] = FolderImage(name=name, image=image.without_pixels())
        return {name: found.get(name) or self.read_one(name) for name in names}

    def read_one(self, name: str) -> FolderImage:
        """Decode and hash a file."""
        path = f"{self.path}/{name}"
        try:
            data = read_path(path) if name in self._hidden_images else self._source.read(name)
            image = read_image(data, path)
        except (FileRejected, UsageError) as error:
            return FolderImage(name=name, image=None, error=UsageError(error.message))
        return FolderImage(name=name, image=image.without_pixels())
