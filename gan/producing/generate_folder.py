"""Writes the folder of `facechain generate`: the images, their table, their provenance records and their terms.

The images pass through the stages of a batch, but are neither filtered nor clustered.
"""

import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import batched, count
from pathlib import Path

import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.models.generators.generation import Renderer, image_name
from facechain.gan.models.generators.lineage import remember_generator, verdict_on
from facechain.gan.models.generators.measurements import stages_to_register
from facechain.gan.models.generators.output_folder import (
    ImageTerms,
    kept_image,
    own_leftovers,
    present_images,
    write_record,
    write_terms,
)
from facechain.media.dataset.layout import MANIFEST_FILE, STAGE_FILE
from facechain.media.dataset.people import portrait_columns
from facechain.media.dataset.table import FILE_NAME, write_metadata
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.copies import UNCHANGED, CopyOptions, make_copy
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.media.privacy.facts import Fact, rows_of, unfiltered_rows
from facechain.media.privacy.known_images import KnownImages
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders, sync_files

from . import stages
from .chunk import Chunk
from .generator_choice import open_chosen_generator, with_micro_batch
from .options import BatchOptions, ProducerSettings
from .provenance import generation_only
from .workers import Place, Stage, chunk_images, open_workers


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratedFolder:
    """A summary of what `generate_folder` wrote."""

    renderer: Renderer
    manifest_digest: bytes
    images_per_second: float
    terms: ImageTerms | None


def generate_folder(
    options: BatchOptions,
    settings: ProducerSettings,
    out: Path,
    *,
    copies: CopyOptions = UNCHANGED,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
) -> GeneratedFolder:
    """Generate images into `out`. `copies` gives them a border or another size.

    Images that `out` has already are compared first, and kept. So a run can be repeated, and a stopped one continued.
    A record is written before the first image, so that even a stopped run leaves none without its generator's verdict.

    Raises:
        ConfigError: `out` contains other PNG files, or a file of the user's that would be replaced. Nothing has been
            changed then.
    """
    loaded, model_stages = open_chosen_generator(options, settings.messages)
    model_stages = stages_to_register(loaded, model_stages)
    renderer = Renderer(
        loaded,
        seed=options.seed or secrets.token_bytes(SEED_BYTES),
        device=settings.device,
        micro_batch=with_micro_batch(options, loaded.width, loaded.height, settings.messages).micro_batch,
        workers=settings.workers,
        portraits=options.portraits,
    )
    remember_generator(loaded, settings.index)
    verdict = verdict_on(loaded)
    label = OriginLabel.UNFILTERED if verdict and verdict.may_be_copies else None
    if label is not None:
        settings.index.check_writable()
    remember = Stage(partial(_remember, settings.index, verdict or GeneratorVerdict()), Place.ANY_PROCESS)
    record = partial(write_record, out, verdict=verdict, is_seed_guessable=not options.is_seed_random)
    make_folders(out)
    started, indices, portraits = (
        time.monotonic(),
        range(options.first, options.first + options.count),
        renderer.portraits,
    )
    present = present_images(out, indices)
    leftovers = own_leftovers(out, has_table=portraits is not None)

    def reset_records() -> None:
        for path in set(leftovers) - {out / STAGE_FILE}:
            path.unlink(missing_ok=True)
        record(model_stages)

    done = count(1)
    run = partial(_run, renderer, copies, remember, lambda: on_progress("generate", next(done), len(indices)))
    kept = Chunk.joined(
        run(present, get_files=Stage(partial(_read_kept, out.absolute(), label), Place.ANY_PROCESS))
    )
    if (
        not kept.indices or out / STAGE_FILE not in leftovers
    ):  # otherwise they stay until the new images are complete
        reset_records()
    encode = stages.encode(PngEncoding.for_new_files(are_portraits=portraits is not None), label)
    images = Chunk.joined(
        [kept, *run(sorted(set(indices) - set(kept.indices)), get_files=encode, write=stages.write(out))]
    ).sorted()
    sync_files(f"{out}/{image_name(index)}" for index in indices)
    reset_records()
    write_file(out / MANIFEST_FILE, manifest := images.manifest())
    if portraits is not None:
        labels = partial(portrait_columns, renderer.seed, options=portraits, generator=loaded.digest.hex())
        write_metadata(out, ({FILE_NAME: image_name(index), **labels(index)} for index in indices))
    rate = len(indices) / max(time.monotonic() - started, 1e-9)
    records = generation_only(
        model_stages, loaded, renderer, indices, images_hash=sha256(manifest), copies=copies
    )
    record(records, has_table=portraits is not None)
    write_terms(out, terms := ImageTerms.of(records))
    return GeneratedFolder(
        renderer=renderer, manifest_digest=sha256(manifest), images_per_second=rate, terms=terms
    )


def _run(
    renderer: Renderer,
    copies: CopyOptions,
    remember: Stage,
    on_image: Callable[[], object],
    indices: Sequence[int],
    *,
    get_files: Stage,
    write: Stage | None = None,
) -> Iterator[Chunk]:
    """Generate the images with these indices, and yield their hashes."""
    pixels = max(renderer.image_pixels * (4 if copies.border else 1), (copies.size or 0) ** 2)
    copy = None if copies == UNCHANGED else Stage(partial(_copy, copies), Place.ANY_PROCESS)
    with open_workers(len(indices), pixels) as workers:
        groups = batched(workers.watch(renderer.render(indices)), chunk_images(pixels), strict=False)
        chunks = (
            Chunk(indices=[index for index, _ in group], pixels=np.stack([image for _, image in group]))
            for group in groups
        )
        for chunk in workers.run(
            chunks, [copy, get_files, stages.hash_images(perceptual=False), remember, write]
        ):
            for _ in chunk.indices:
                on_image()
            yield chunk


def _copy(copies: CopyOptions, chunk: Chunk) -> Chunk:
    return replace(chunk, pixels=np.stack([make_copy(image, options=copies) for image in chunk.pixels]))


def _remember(index: KnownImages, verdict: GeneratorVerdict, chunk: Chunk) -> Chunk:
    index.add(rows_of(Fact.GENERATED, chunk.pixel_hashes), unfiltered_rows(chunk.pixel_hashes, verdict))
    return chunk


def _read_kept(folder: Path, label: OriginLabel | None, chunk: Chunk) -> Chunk:
    """Return those of the images that have a complete file in `folder`."""
    files = [
        kept_image(folder / image_name(index), image, label)
        for index, image in zip(chunk.indices, chunk.pixels, strict=True)
    ]
    rows = [row for row, file in enumerate(files) if file is not None]
    return Chunk(
        indices=[chunk.indices[row] for row in rows],
        pixels=chunk.pixels[rows],
        files=list(filter(None, files)),
    )
