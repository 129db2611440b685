"""Reads and checks a batch on disk before anything is signed.

A batch is a folder written by `facechain produce` (docs/formats.md), a plain folder of images, or a zip
archive of either. Every image is decoded and hashed here, and the hashes stored in the folder are checked
against the results. torch is not needed.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import NO_CLUSTER, RECORD_BYTES, Record, Records
from facechain.media.dataset import layout
from facechain.media.dataset.batch_file import FORMAT, parse_batch_file
from facechain.media.dataset.folder_damage import REPAIR_ADVICE
from facechain.media.dataset.image_groups import ImageGroup, group_images
from facechain.media.dataset.layout import (
    BATCH_FILE,
    MANIFEST_FILE,
    PERCEPTUAL_FILE,
    RECORDS_FILE,
    STAGE_FILE,
    find_batches,
)
from facechain.media.dataset.selections import select_advice, selected_from
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.file_origin import ORIGIN_FIELD, REAL_FACES, origin_of_source
from facechain.media.watermark.registration_code import NUMBERING_FILE
from facechain.node.wire.limits import SMALLEST_LIMIT_BYTES
from facechain.system.files.file_sources import Source, SubSource

from .batch_fields import BatchFields
from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts
from .image_folder import SizeRun, read_images_of
from .image_list_as_folder import ListedImages
from .open_folder_or_archive import open_source
from .parallel_hashing import IMAGES_MAX, Progress, examine_all, manifest_bytes
from .private_content import PrivateContent, verdict_on_files
from .provenance_stages import MODEL_LABEL, model_stage, read_stage_list
from .recognize_anonymized import model_runs, select_anonymized
from .watermark_seeds_and_numbers import find_numbers, indices_of

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

STAGES_FORMAT: Final = "facechain-stages-1"
IMAGES: Final = f"{layout.IMAGES}/"
SIDECARS: Final = frozenset(
    {MANIFEST_FILE, STAGE_FILE, NUMBERING_FILE, layout.METADATA_FILE, layout.TERMS_FILE}
)
"""Metadata files that `facechain generate` and `facechain mark` write next to their images."""

MANIFEST_BYTES_MAX: Final = 2**28
"""Size limit of a batch's manifest.json, which takes 150 MiB for a million images.

The limit can be this high because the file is never parsed, only compared with the bytes that it should have.
"""
JSON_BYTES_MAX: Final = 2**23
"""Size limit of a batch's JSON files that are parsed. The longest valid provenance (64 steps) takes 5 MiB."""
HASH_BYTES: Final = 32
MAX_INDEX: Final = 2**32 - 1
_PRODUCE_AGAIN: Final = "copy or produce the batch again"
_NUMBERED: Final = re.compile(r"(?:.*/)?([0-9]{8,10})\.png")


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchFolder:
    """A batch of images that was read from disk and checked, with the hashes and provenance needed to register it."""

    path: Path
    names: tuple[str, ...]
    """The file name of each image, in the order of the batch's records."""
    width: int
    height: int
    records: Records
    phashes: tuple[bytes, ...]
    """The perceptual hash of each image, in the same order as `names`."""
    public: bool
    """False if the batch was made as a private one, whose image files are not to be published."""
    seed: bytes | None
    seed_commitment: bytes | None
    """The hash that a private batch registers instead of its secret random seed. None if there is no such hash."""
    micro_batch: int
    manifest_hash: bytes
    stages: tuple[StageRecord, ...]
    model: str | None
    clustering: str | None
    filter: str | None
    """Identifies the record of how the generated images were filtered, or is None if there is no such record.

    The value is the label of an entry in `stages`, or the hex id of a record that is already on the chain.
    """
    sizes: tuple[SizeRun, ...] = ()
    """The width and height of the images, for each stretch of consecutive images that share them.

    Empty if all images have the same width and height.
    """
    left_out: tuple[str, ...] = ()
    """The files in a plain folder that were omitted, for example because they are not images."""
    damaged: tuple[BatchRejected, ...] = ()
    """The error for each image that was skipped as damaged."""
    junk_files: tuple[str, ...] = ()
    """The names of hidden files and operating system files, such as `.DS_Store`, that were ignored."""
    seeds: tuple[tuple[int, bytes | None], ...] = ()
    """The seeds from which the images' watermarks were derived, if there is more than one; otherwise empty.

    Each pair is a number of consecutive images, and the seed that they share.
    """
    warnings: tuple[str, ...] = ()
    """Warnings to show the user, for example that an image's registration cannot be found by its watermark."""
    source: Source | None = None
    """The source for reading the images again, if they were passed as a list. None if they are read from `path`."""
    marked_model: Model | None = None
    """The generator model that the C2PA manifests of all images name, if the batch does not name one itself."""
    content: PrivateContent = field(default_factory=PrivateContent)
    """The real faces and the private metadata that were found in the files."""
    has_indices_from_names: bool = False
    """Whether each image is registered under the number in its file name, such as 42 for `00000042.png`.

    This is only set for an ordinary folder of images, not for the output of `facechain produce`.
    """
    stand_in_files: frozenset[bytes] = frozenset()
    """For anonymised photographs, the file hashes of the generated portraits that supplied new faces."""
    composites: tuple[tuple[int, bool], ...] = ()
    """Whether the images are declared only partly AI-generated, as (number of consecutive images, answer) pairs."""
    models: tuple[tuple[int, str], ...] = ()
    """If `model` does not apply to all images: (number of consecutive images, label in `stages`) pairs."""
    file_list: bytes | None = None
    """The paths, sizes and hashes of all files, if the folder is published as it is."""
    image_groups: tuple[ImageGroup, ...] = ()
    """The images, grouped by the patterns of their paths.

    This is filled only for an ordinary folder whose images are claimed to be AI-generated.
    """
    likely_mistakes: tuple[str, ...] = ()
    """Warnings about likely mistakes of the author, which the plan and the receipt show."""
    unregistered_in_shards: tuple[str, ...] = ()
    """The paths of the images in shards that the author's patterns keep from being registered."""

    large_files: Mapping[bytes, tuple[str, int]] = field(default_factory=dict)
    """By hash, the name and the size in bytes of each image that some nodes would not accept."""

    @property
    def paths(self) -> list[Path]:
        """Where the images are, if all were passed as a list of paths. Otherwise the list is empty."""
        source = self.source
        return (
            source.paths
            if isinstance(source, ListedImages) and len(source.paths) == len(source.names)
            else []
        )

    def describe(self, name: str) -> str:
        """Return how messages name one of the batch's images."""
        if self.source is not None:
            return self.source.describe(name)
        return str(self.path if len(self.names) == 1 and self.path.is_file() else self.path / name)

    @property
    def omitted(self) -> tuple[str, ...]:
        """The files that are not part of the batch, because they are not images or are damaged."""
        return (*self.left_out, *(item.what for item in self.damaged))


def read_batch(
    path: Path,
    *,
    on_progress: Progress = lambda _done, _total: None,
    skip_damaged: bool = False,
) -> BatchFolder:
    """Read and check the images at `path`, and return them as a batch that is ready to be submitted.

    `path` is an output folder of `facechain produce`, an ordinary folder of images, a zip archive of either,
    or one image. With `skip_damaged`, unusable images in an ordinary folder are left out.

    Raises:
        BatchRejected: the batch is invalid; the message names the files.
    """
    with open_source(path, keep_broken=True) as opened:
        if (produced := _produced_in(opened)) is not None:
            return _read_produced(path, produced, on_progress)
        return read_plain_images(path, opened, on_progress, skip_damaged=skip_damaged)


def read_images(
    images: Sequence[Path | bytes], *, on_progress: Progress = lambda _done, _total: None
) -> BatchFolder:
    """Read and check a list of images, given as paths or bytes, as one batch. Raise BatchRejected if it is invalid."""
    source = ListedImages(images)
    return replace(read_plain_images(Path(f"{len(images)} images"), source, on_progress), source=source)


def read_image_files(
    folder: BatchFolder, wanted: frozenset[bytes] | None = None, *, skip_changed: bool = False
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the file hash and bytes of each distinct image of a batch, in the batch's order.

    With `wanted`, read only the files with those hashes. Raise BatchRejected if a file has changed since the
    batch was read, unless `skip_changed` is set.
    """
    sent: set[bytes] = set()
    known = folder.source
    with open_source(folder.path, keep_broken=True) if known is None else nullcontext(known) as opened:
        source = _produced_in(opened) or opened
        for name, digest in zip(folder.names, folder.records.file_hashes(), strict=True):
            if digest in sent or (wanted is not None and digest not in wanted):
                continue
            try:
                data = _read_unchanged(source, name, digest)
            except BatchRejected:
                if skip_changed:
                    continue
                raise
            sent.add(digest)
            yield digest, data


def _read_unchanged(source: Source, name: str, digest: bytes) -> bytes:
    with suppress(KeyError):  # an archive no longer has it
        if sha256(data := source.read(name)) == digest:
            return data
    raise BatchRejected(
        f"{source.describe(name)} has changed since the batch was read", advice="submit the batch again"
    )


def read_produced_file(path: Path, name: str, max_bytes: int) -> bytes:
    """Return a file of the produced batch in the folder or archive `path`, or no bytes if it has no such file."""
    with open_source(path, keep_broken=True) as opened:
        source = _produced_in(opened) or opened
        name = name if name in source.names else _top_folder(source) + name
        return source.read(name, max_bytes=max_bytes) if name in source.names else b""


def _produced_in(source: Source) -> Source | None:
    """Return the produced batch that a source is, or that is its only top-level folder, as after zipping it."""
    prefixes = {batch.prefix for batch in find_batches(source) if batch.is_produced}
    if "" in prefixes:
        return source
    return SubSource(source, top) if (top := _top_folder(source)) in prefixes else None


def _top_folder(source: Source) -> str:
    """Return the single top-level folder that contains all files, with a trailing slash, or "" if there is none."""
    tops = {"".join(name.partition("/")[:2]) for name in source.names}
    top = tops.pop() if len(tops) == 1 else ""
    return top if top.endswith("/") else ""


def read_plain_images(
    path: Path,
    source: Source,
    on_progress: Progress,
    *,
    skip_damaged: bool = False,
    beside: frozenset[str] = frozenset(),
) -> BatchFolder:
    """Read an ordinary folder as a batch, ignoring the files named in `beside`. Raises BatchRejected."""
    _check_none_produced(source)
    found = read_images_of(path, source, beside | _sidecars(source), on_progress, skip_damaged=skip_damaged)
    found, replacement = select_anonymized(path, source, found) or (found, None)
    watermarks = find_numbers(path, source, found.images)
    seeds = {name: seed for name, (seed, _) in watermarks.by_name.items()}
    numbers = {name: number for name, (_, number) in watermarks.by_name.items()}
    images, sizes = _by_seed(found.images, seeds), found.sizes
    names = tuple(image.name for image in images)
    stages = _stages_beside(source, beside)
    indices = indices_of(names, numbers) if numbers else _indices(names)
    runs = tuple((len(list(run)), seed) for seed, run in groupby(map(seeds.get, names)))
    crops = origin_of_source(source, source.paths if isinstance(source, ListedImages) else [path]).real_faces
    private = ((source.describe(image.name), image.disclosures) for image in images if image.disclosures)
    folder = BatchFolder(
        path=path,
        names=names,
        width=images[0].width,
        height=images[0].height,
        records=_records_of(images, indices),
        phashes=tuple(image.phash for image in images),
        public=True,
        seed=runs[0][1],
        seed_commitment=None,
        micro_batch=0,
        manifest_hash=sha256(manifest_bytes(images)),
        stages=stages,
        model=_last(stages, "training"),
        clustering=None,
        filter=None,
        sizes=sizes if len(sizes) > 1 else (),
        left_out=found.left_out,
        damaged=found.damaged,
        stand_in_files=found.stand_in_files,
        junk_files=source.junk_files,
        seeds=runs if len(runs) > 1 else (),
        warnings=watermarks.warnings,
        content=replace(PrivateContent.of(private, crops), verdict=verdict_on_files(path, source, names)),
        large_files=_large_files(source, images),
        has_indices_from_names=not numbers and indices != list(range(len(names))),
    )
    if replacement is not None:
        models = model_runs(images, replacement)
        return replace(folder, public=False, stages=replacement, model=replacement[0].label, models=models)
    kinds = tuple((len(list(run)), kind) for kind, run in groupby(image.is_composite for image in images))
    groups = () if isinstance(source, ListedImages) else tuple(group_images(names))
    return _with_marked_model(
        replace(folder, composites=kinds, image_groups=groups), {image.model for image in images}
    )


def _large_files(source: Source, images: Sequence[ImageFacts]) -> dict[bytes, tuple[str, int]]:
    large = (image for image in images if image.size_bytes > SMALLEST_LIMIT_BYTES)
    return {image.file_hash: (source.describe(image.name), image.size_bytes) for image in large}


def _records_of(images: Sequence[ImageFacts], indices: Sequence[int]) -> Records:
    return Records.of(
        Record(
            pixel_hash=image.pixel_hash, file_hash=image.file_hash, generator_index=index, cluster=NO_CLUSTER
        )
        for image, index in zip(images, indices, strict=True)
    )


def _with_marked_model(folder: BatchFolder, models: set[Model | None]) -> BatchFolder:
    """If a batch does not say which model generated its images, add the model that their C2PA manifests name.

    `models` has the model named by each image. If they differ, the returned batch has a warning instead.
    """
    model = next(filter(None, models), None)
    if folder.stages or model is None:
        return folder
    if len(models) > 1:
        warning = (
            "the images' manifests do not all specify the same model; submit each model's images separately"
        )
        return replace(folder, warnings=(*folder.warnings, warning))
    return replace(folder, stages=(model_stage(model),), model=MODEL_LABEL, marked_model=model)


def _by_seed(images: Sequence[ImageFacts], seeds: Mapping[str, bytes]) -> Sequence[ImageFacts]:
    """Reorder a batch's images so that those which can be registered in one statement are next to each other.

    Such images have the same width and height, and their watermarks were made from the same random seed. They
    are also either all wholly or all partly AI-generated. `images` is already grouped by width and height,
    and that grouping is kept. Within a group, images without a watermark seed come last.
    """
    if not seeds and not any(image.is_composite for image in images):
        return images
    ordered: list[ImageFacts] = []
    for _, run in groupby(images, key=lambda image: (image.width, image.height)):
        ordered += sorted(
            run, key=lambda image: (image.name not in seeds, seeds.get(image.name, b""), image.is_composite)
        )
    return ordered


def _check_none_produced(source: Source) -> None:
    """Raise BatchRejected if a subfolder is a batch from `facechain produce`.

    Reading it as ordinary images would ignore its metadata, losing its provenance and making a private batch
    public.
    """
    for batch in find_batches(source):
        if batch.is_produced:
            folder = source.describe(batch.prefix + BATCH_FILE).removesuffix(f"/{BATCH_FILE}")
            raise BatchRejected(
                f"{folder} is a produced batch mixed in with other files",
                advice="pass that folder to --batch, or pass its images/ folder to register the images as plain files",
            )


def _sidecars(source: Source) -> frozenset[str]:
    """Return the names of the metadata files that facechain's commands wrote next to the images.

    A manifest.json is taken to be facechain's only if a stage.json is next to it.
    """
    top = _top_folder(source)
    own = [top + name for name in SIDECARS] if top + STAGE_FILE in source.names else []
    return frozenset([*own, *(name for name in source.names if name.rpartition("/")[2] == NUMBERING_FILE)])


def _stages_beside(source: Source, attached: frozenset[str]) -> tuple[StageRecord, ...]:
    """Load the images' provenance (such as the model's training) from the stage.json next to them, if it exists."""
    name = _top_folder(source) + STAGE_FILE
    if name not in source.names:
        return ()
    if name in attached and b'"facechain-' not in source.read(name).replace(b"\0", b""):
        return ()  # the author's own file of this name
    content = _json(source, name, STAGES_FORMAT)
    return read_stage_list(content.get("stages"), source.describe(name))


def _last(stages: Sequence[StageRecord], stage_type: str) -> str | None:
    labels = [stage.label for stage in stages if stage.stage_type.label == stage_type]
    return labels[-1] if labels else None


def _indices(names: Sequence[str]) -> list[int]:
    """Return the number under which each image file is registered, such as 42 for `00000042.png`.

    If any name has no such number, or a number is too large or repeated, number all files 0, 1, 2, ...
    instead.
    """
    found = [_NUMBERED.fullmatch(name) for name in names]
    numbers = [int(match[1]) for match in found if match is not None]
    if len(numbers) == len(names) == len(set(numbers)) and max(numbers) <= MAX_INDEX:
        return numbers
    return list(range(len(names)))


def _read_produced(path: Path, source: Source, on_progress: Progress) -> BatchFolder:
    _check_not_emptied(source)
    content = _json(source, BATCH_FILE, FORMAT)
    facts = BatchFields(content, source.describe(BATCH_FILE))
    records = _records(source, facts)
    names = tuple(f"{IMAGES}{record.generator_index:08d}.png" for record in records)
    present = set(source.names)
    if missing := [name for name in names if name not in present]:
        others = f", and so are {len(missing) - 1:,} more" if missing[1:] else ""
        folder = Path(source.describe(BATCH_FILE)).parent
        raise BatchRejected(
            f"{source.describe(missing[0])} is missing, although the batch has a record for it{others}",
            advice=select_advice(folder) if folder.is_dir() and len(missing) < len(names) else _PRODUCE_AGAIN,
        )
    images = examine_all(path, source, names, on_progress)
    _compare(source, facts, records, images)
    public = facts.flag("public")
    stages = read_stage_list(content.get("stages"), source.describe(BATCH_FILE))
    is_required = public and not any(selected_from(stage.details) for stage in stages)
    _check_perceptual_hashes(source, b"".join(image.phash for image in images), is_required=is_required)
    return BatchFolder(
        path=path,
        names=names,
        width=images[0].width,
        height=images[0].height,
        records=records,
        phashes=tuple(image.phash for image in images),
        public=public,
        seed=facts.optional_hash("seed"),
        seed_commitment=_commitment(stages),
        micro_batch=facts.number("micro_batch"),
        manifest_hash=facts.hash("manifest_sha256"),
        stages=stages,
        model=facts.reference("model", stages),
        clustering=facts.reference("clustering", stages),
        filter=facts.reference("filter", stages),
        large_files=_large_files(source, images),
        content=replace(
            PrivateContent.of((), [str(path)] if content.get(ORIGIN_FIELD) == REAL_FACES else ()),
            verdict=verdict_on_files(path, source, names),
        ),
    )


def _check_not_emptied(source: Source) -> None:
    """Raise BatchRejected if a produced folder's records file and manifest are both empty.

    A power cut can cause this, if the folder was not synced to disk.
    """
    files = {RECORDS_FILE: RECORD_BYTES * IMAGES_MAX, MANIFEST_FILE: MANIFEST_BYTES_MAX}
    if all(name in source.names and not source.read(name, max_bytes=most) for name, most in files.items()):
        raise BatchRejected(
            f"{source.describe(RECORDS_FILE)} and other files in the batch are empty, which is typical "
            "after a power cut",
            advice=REPAIR_ADVICE,
        )


def _records(source: Source, facts: BatchFields) -> Records:
    count = facts.number("count")
    packed = (
        source.read(RECORDS_FILE, max_bytes=RECORD_BYTES * IMAGES_MAX)
        if RECORDS_FILE in source.names
        else b""
    )
    if len(packed) != count * RECORD_BYTES or not count:
        raise BatchRejected(
            f"{source.describe(RECORDS_FILE)} has {len(packed)} bytes, but must have {RECORD_BYTES} for "
            f"each of the batch's {count} images, and a batch needs at least one image"
        )
    return Records(packed)


def _compare(source: Source, facts: BatchFields, records: Records, images: Sequence[ImageFacts]) -> None:
    """Raise BatchRejected if the images in a folder from `facechain produce` differ from what its metadata says.

    The hashes, the width and height, and manifest.json are compared.
    """
    for record, image in zip(records, images, strict=True):
        for what, expected, got in (
            ("pixel hash", record.pixel_hash, image.pixel_hash),
            ("file hash", record.file_hash, image.file_hash),
        ):
            if expected != got:
                raise BatchRejected(
                    f"{source.describe(image.name)} has the {what} {got.hex()}, but {RECORDS_FILE} lists {expected.hex()}",
                    advice=_PRODUCE_AGAIN,
                )
    size = (facts.number("width"), facts.number("height"))
    if size != (images[0].width, images[0].height):
        raise BatchRejected(
            f"{facts.what} states the size {size[0]} x {size[1]}, but the images are {images[0].width} x {images[0].height}"
        )
    manifest = manifest_bytes(images)
    if MANIFEST_FILE not in source.names:
        raise BatchRejected(f"{source.describe(MANIFEST_FILE)} is missing", advice=_PRODUCE_AGAIN)
    stored = source.read(MANIFEST_FILE, max_bytes=MANIFEST_BYTES_MAX)
    # Git on Windows changes the line end. The registered hash is that of the manifest as it was written.
    if stored.replace(b"\r\n", b"\n") != manifest or sha256(manifest) != facts.hash("manifest_sha256"):
        raise BatchRejected(
            f"{source.describe(MANIFEST_FILE)} does not match the images or {BATCH_FILE}",
            advice=_PRODUCE_AGAIN,
        )


def _check_perceptual_hashes(source: Source, phashes: bytes, *, is_required: bool) -> None:
    """Raise BatchRejected if the perceptual hashes stored in perceptual.bin differ from `phashes`, the computed ones.

    A private batch lacks that file, and so does a selection from a fetched folder.
    """
    is_there = PERCEPTUAL_FILE in source.names
    column = source.read(PERCEPTUAL_FILE, max_bytes=HASH_BYTES * IMAGES_MAX) if is_there else b""
    if is_there and column != phashes:
        raise BatchRejected(
            f"{source.describe(PERCEPTUAL_FILE)} does not match the images",
            advice="the file was written by another version of facechain; produce the batch again",
        )
    if is_required and not is_there:
        raise BatchRejected(
            f"{source.describe(PERCEPTUAL_FILE)} is missing, but is required for a public batch",
            advice="copy the folder again, or submit its images/ folder as plain files",
        )


def _commitment(stages: Sequence[StageRecord]) -> bytes | None:
    """Return the hash of the secret seed that generated the images, as their provenance states it; else None."""
    for stage in reversed(stages):
        text = dict(stage.details).get("seed_commitment", "")
        if re.fullmatch(r"[0-9a-f]{64}", text):
            return bytes.fromhex(text)
    return None


def _json(source: Source, name: str, expected_format: str) -> dict[str, Any]:
    data = source.read(name, max_bytes=JSON_BYTES_MAX)
    return parse_batch_file(data, source.describe(name), BatchRejected, format_name=expected_format).content
