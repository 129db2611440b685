"""Works out how watermarked images must be registered, so that their watermarks can be looked up later.

A watermark has two parts: a few bytes derived from a random seed, and a serial number for the image. A node
finds the image only if it is registered with that same seed and number. The seeds are taken from the images'
C2PA manifests, and from the list of watermarks (a "sidecar" file) that `facechain mark` writes into its
output folder. The user is warned about any watermark that a node will not be able to look up.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.media.files.image_finder import join_names
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_image
from facechain.media.watermark.registration_code import (
    NUMBERING_BYTES_MAX,
    NUMBERING_FILE,
    NUMBERS,
    Numbering,
    split_code,
    watermark_code,
)
from facechain.system.files.file_sources import Source, read_path

from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts
from .image_list_as_folder import ListedImages
from .watermark_reading import read_code

NO_SEED: Final = (
    "the watermark will not resolve to this registration, because its seed is missing: {names}. Put the "
    f"{NUMBERING_FILE} from the original output folder next to these files and submit them again; if `facechain "
    "produce` made them, submit the entire batch folder"
)
NOT_CONFIRMED: Final = (
    f"a manifest or {NUMBERING_FILE} refers to a watermark that was not found in the pixels, so no "
    "watermark will resolve to this registration: {names}. Submit the files as `facechain mark` wrote them"
)
CHANGED: Final = (
    "the manifest does not match the image, so the watermark number was read from the pixels: {names}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkNumbers:
    """For each image of a batch, the random seed and the image number from which its watermark was made.

    `warnings` reports the images for which these could not be determined.
    """

    by_name: Mapping[str, tuple[bytes, int]]
    """Maps an image's file name to the (random seed, serial number) from which its watermark was made.

    An image is left out unless both are known.
    """
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _SidecarEntry:
    """Links an image to the list of watermarks that `facechain mark` wrote in its folder or a parent folder.

    `name` is the image's path relative to that list.
    """

    numbering: Numbering
    name: str

    @property
    def code(self) -> bytes | None:
        """The 8-byte watermark code that `facechain mark` listed for this file name, or None if it listed none.

        The file is not read, so it may have a different watermark by now.
        """
        return self.numbering.code_of(self.name) if self.name in self.numbering.numbers else None


def find_numbers(path: Path, source: Source, images: Sequence[ImageFacts]) -> WatermarkNumbers:
    """Find the seed and the number from which each image's watermark was made.

    An image must be registered with both, or a node cannot find it by its watermark.

    Raises:
        BatchRejected: a list of watermarks that `facechain mark` wrote is damaged.
    """
    sidecars, entries = _sidecars(path, source, [image.name for image in images])
    offered = {seed for image in images if image.watermark for seed in image.watermark.seeds}
    known = sorted(offered | {sidecar.seed for sidecar in sidecars})
    seeds = {_code_prefix(seed): seed for seed in known}
    by_name: dict[str, tuple[bytes, int]] = {}
    problems: defaultdict[str, list[str]] = defaultdict(list)
    for image in images:
        entry = entries.get(image.name)
        if image.watermark is None and entry is None:
            continue
        code, problem = _code_of(source, image, entry)
        if code is not None:
            start, number = split_code(code)
            if start in seeds:
                by_name[image.name] = seeds[start], number
            else:
                problem = NO_SEED
        if problem is not None:
            problems[problem].append(source.describe(image.name))
    return WatermarkNumbers(
        by_name=by_name,
        warnings=tuple(text.format(names=join_names(names)) for text, names in problems.items()),
    )


def indices_of(names: Sequence[str], numbers: Mapping[str, int]) -> list[int]:
    """Return the serial number that each of the files `names` gets in its batch.

    A watermark contains its image's serial number, so a watermarked image keeps the one given in `numbers`.
    The other images are numbered consecutively after the highest of those.
    """
    following = count(max(numbers.values()) + 1)
    return [numbers[name] if name in numbers else next(following) % len(NUMBERS) for name in names]


def _code_prefix(seed: bytes) -> bytes:
    """Return the leading bytes shared by all watermark codes that are derived from the random value `seed`."""
    return split_code(watermark_code(seed, 0))[0]


def _code_of(
    source: Source, image: ImageFacts, entry: _SidecarEntry | None
) -> tuple[bytes | None, str | None]:
    """Return the code in an image's watermark, and the text of a warning if it is not what the metadata says.

    The code is None if it is unknown, and the warning is None if nothing is wrong.
    """
    if (found := image.watermark) is not None:
        return found.code, NOT_CONFIRMED if found.code is None else None if found.fits_manifest else CHANGED
    # The file is in a folder of marked images, and another program may have removed its manifest.
    from facechain.media.watermark.embedding import LEAST_SIDE

    by_name = None if entry is None else entry.code
    if min(image.width, image.height) < LEAST_SIDE:
        return by_name, None  # only a TrustMark fits such a small image, and that cannot be read here
    data = source.read(image.name)
    try:
        code = read_code(data, decode_image(data))
    except ImageRejected as error:  # the file changed after it was first read
        raise BatchRejected(source.describe(image.name)).because(error) from error
    return code, NOT_CONFIRMED if code is None and by_name is not None else None


def _sidecars(
    path: Path, source: Source, names: Sequence[str]
) -> tuple[list[Numbering], dict[str, _SidecarEntry]]:
    """Load the lists of watermarks that `facechain mark` wrote in a batch's folder, subfolders or parent folders.

    Return the lists, and a mapping from each image's name to the nearest list that covers the image's folder.
    """
    inside = {
        name.removesuffix(NUMBERING_FILE): _decode(
            source.read(name, max_bytes=NUMBERING_BYTES_MAX), source.describe(name)
        )
        for name in source.names
        if name.rpartition("/")[2] == NUMBERING_FILE
    }
    sidecars = list(inside.values())
    entries: dict[str, _SidecarEntry] = {}
    for file, below in ({} if "" in inside else _sidecars_above(path, source, names)).items():
        sidecars.append(_read(file))
        entries |= _entries(sidecars[-1], below)
    for top in sorted(inside):  # deeper sidecars come later and override the others
        entries |= _entries(inside[top], {name: name[len(top) :] for name in names if name.startswith(top)})
    return sidecars, entries


def _entries(numbering: Numbering, below: Mapping[str, str]) -> dict[str, _SidecarEntry]:
    """Return an entry, by image name, for each image that the list of watermarks `numbering` covers.

    The list covers an image if it names any file in the image's folder. `below` maps the images' names to
    their paths relative to the list's file.
    """
    folders = {name.rpartition("/")[0] for name in numbering.numbers}
    return {
        name: _SidecarEntry(numbering=numbering, name=own)
        for name, own in below.items()
        if own.rpartition("/")[0] in folders
    }


def _sidecars_above(path: Path, source: Source, names: Sequence[str]) -> dict[Path, dict[str, str]]:
    """Search upwards from a batch's images for the lists of watermarks that `facechain mark` wrote.

    Return a mapping from the path of each list found to {image name: the image's path relative to that list}.
    """
    if not isinstance(source, ListedImages):
        file = _numbering_above(path.absolute()) if path.is_dir() else None
        if file is None:
            return {}
        top = path.absolute().relative_to(file.parent)
        return {file: {name: (top / name).as_posix() for name in names}}
    places = {name: image.absolute() for name in names if isinstance(image := source.image(name), Path)}
    files = {folder: _numbering_above(folder) for folder in {place.parent for place in places.values()}}
    found: defaultdict[Path, dict[str, str]] = defaultdict(dict)
    for name, place in places.items():
        if (file := files[place.parent]) is not None:
            found[file][name] = place.relative_to(file.parent).as_posix()
    return found


def _numbering_above(folder: Path) -> Path | None:
    """Find the list of watermarks that `facechain mark` wrote in `folder`, or else in the nearest parent."""
    files = (each / NUMBERING_FILE for each in (folder, *folder.parents))
    return next((file for file in files if file.is_file()), None)


def _read(file: Path) -> Numbering:
    return _decode(read_path(str(file), NUMBERING_BYTES_MAX, BatchRejected), str(file))


def _decode(content: bytes, what: str) -> Numbering:
    try:
        return Numbering.decode(content)
    except DecodeError as error:
        raise BatchRejected(what, expected=str(error.expected), got=str(error.got)) from error
