"""Writes the folder of `facechain generate`: the images, their table, their provenance records and their terms."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from facechain.gan.base.provenance_records import StageRecord
from facechain.gan.models.generators.generation import AnyGenerator, Renderer, WrittenImages, write_images
from facechain.gan.models.generators.image_terms import ImageTerms
from facechain.gan.models.generators.lineage import verdict_on
from facechain.gan.models.generators.measurements import stages_to_register
from facechain.gan.models.generators.output_folder import write_record, write_terms
from facechain.media.pixels.copies import CopyOptions

from .provenance import generation_only


def generate_folder(
    out: Path,
    *,
    loaded: AnyGenerator,
    model_stages: tuple[StageRecord, ...],
    renderer: Renderer,
    indices: range,
    copies: CopyOptions,
    on_image: Callable[[], object],
    is_seed_guessable: bool = False,
) -> tuple[WrittenImages, ImageTerms | None]:
    """Generate images into `out`. Return their summary, and their terms if the generator's records state any.

    Raises:
        ConfigError: `out` has other images, or a file of the user's that would be replaced.
    """
    model_stages = stages_to_register(loaded, model_stages)
    record = partial(write_record, out, verdict=verdict_on(loaded), is_seed_guessable=is_seed_guessable)
    written = write_images(
        renderer,
        out,
        count=len(indices),
        first=indices.start,
        on_image=on_image,
        copies=copies,
        write_first_record=partial(record, model_stages),
    )
    stages = generation_only(model_stages, written=written, loaded=loaded, renderer=renderer, copies=copies)
    terms = ImageTerms.of(stages)
    record(stages, has_table=renderer.portraits is not None)
    write_terms(out, terms)
    return written, terms
