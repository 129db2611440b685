"""Repairs a batch folder whose files were emptied or truncated by a power cut.

The batch is made again from its seed, beside the folder. If the result is the same batch, its files replace the
damaged ones, so the registration and the link stay valid. A folder does not record its filter's version, its
encoding, or which of its options were defaults. Each form that a release has written is therefore tried in turn.
"""

import shutil
from collections.abc import Iterator
from contextlib import suppress
from itertools import product

from facechain.gan.base.errors import FilterError, TooFewImagesError
from facechain.media.dataset.layout import IMAGES

from .batch_records import ProducedBatch
from .candidate_log import CandidateLog
from .clusters.clustering import DEFAULT_CLUSTERS
from .damaged_folder import DamagedFolder
from .filtering.release_filter import TooFewFacesError
from .folder import start_building
from .image_spool import scratch_file
from .pipeline import write_batch
from .producer import Producer
from .selection import Progress


def repair(
    producer: Producer, damaged: DamagedFolder, on_progress: Progress
) -> tuple[Producer, ProducedBatch]:
    """Repair a folder and the image store. Return the batch, with the form of the producer that made it.

    Raises:
        CannotRepair: no form gives the same batch. The folder and the store are then unchanged.
    """
    producer.check()
    failure: Exception | None = None
    for filtered in _filters(producer):
        try:
            if repaired := _try_forms(filtered, damaged, on_progress):
                return repaired
            failure = None
        except (FilterError, TooFewImagesError) as error:  # a stricter filter may leave too few images
            failure = error
    raise failure or damaged.refusal("these options do not produce the same files")


def _filters(producer: Producer) -> Iterator[Producer]:
    yield producer
    for earlier in producer.reference.earlier_forms() if producer.reference else ():
        with suppress(TooFewFacesError):
            yield producer.with_reference(earlier).with_filter()


def _try_forms(
    producer: Producer, damaged: DamagedFolder, on_progress: Progress
) -> tuple[Producer, ProducedBatch] | None:
    """Try each default number of clusters and each encoding. The candidates are generated only once."""
    options, producers = producer.options, [producer]
    if (
        options.clustering.clusters is None
        and options.clustering.for_count(options.count).clusters != DEFAULT_CLUSTERS <= options.count
    ):
        producers.append(producer.with_clusters(DEFAULT_CLUSTERS))
    encodings = (False, True) if options.portraits or producer.source.real_faces else (False,)
    with scratch_file(damaged.path.parent) as pixels, scratch_file(damaged.path.parent) as log:
        for form, is_plain in product(producers, encodings):
            building = start_building(damaged.path)
            try:
                batch = write_batch(
                    form, building, CandidateLog(pixels, log), on_progress, store=None, is_plain=is_plain
                )
                if (lost := damaged.lost_files(building)) is None:
                    continue
                if form.store is not None:  # only now, or it would keep images that no folder refers to
                    form.store.put_all(file.read_bytes() for file in (building / IMAGES).iterdir())
                damaged.restore(lost, building)
            finally:
                shutil.rmtree(building, ignore_errors=True)
            return form, batch
    return None
