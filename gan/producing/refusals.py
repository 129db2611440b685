"""Refuses a batch before it is made, whether or not it is to be submitted."""

import os
from itertools import islice
from pathlib import Path
from typing import Final

from facechain.gan.models.generators.lineage import is_weak_for_people
from facechain.gan.real_faces.data_record import TrainedSet
from facechain.gan.real_faces.training_files import has_training_image
from facechain.media.disclosure import LEAVE_OUT, Options, Refusal
from facechain.media.errors import CropsRefusedError, UnfilteredRefusedError
from facechain.media.privacy.rules import Facts, Finding, refusals

from .options import BatchOptions
from .source import BatchSource, has_images

NEIGHBOURS_MAX: Final = 200
"""How many entries beside a vanished folder of training images are searched, in case it was only renamed."""


def check_source(options: BatchOptions, source: BatchSource) -> None:
    """Refuse real faces, and a generator that must not be published for a reason that no record may state."""
    if source.folder is not None and (
        refused := refusals(Facts(found=source.folder.found), options.disclose)
    ):
        raise CropsRefusedError.of(refused, disclosed=options.disclose)
    if options.publish_model and source.generator is not None and is_weak_for_people(source.generator):
        found = {str(Finding.WEAK_FOR_PEOPLE): ["this batch"]}
        if refused := refusals(Facts(found=found), options.disclose):
            raise UnfilteredRefusedError.of(refused, disclosed=options.disclose)


def check_default_data(options: BatchOptions, source: BatchSource) -> None:
    """Refuse a new batch whose default filter needs data that is gone, so that no filter is dropped unasked."""
    sets = [each for each in source.trained_sets() if each.path is not None]
    if not (gone := next((each for each in sets if not has_images(Path(str(each.path)))), None)):
        return
    reason = f"the release filter needs the training images in {gone.path}, which are no longer there"
    place = _renamed(gone)
    if len({each.path for each in sets}) == 1:
        change = None if place is None else {"--reference": str(place)}
        moved = Refusal(reason=reason, safer_step="name their new place with --reference", change=change)
    else:  # a --reference would replace the data of all the runs
        moved = Refusal(reason=reason, safer_step="move them back, or put a link to their new place there")
    public = {"--publish-model": options.publish_model, "--publish-labels": options.publish_labels}
    private: Options = {"--private": None} if options.public else {}
    without = Refusal(
        safer_step="or go on with --filter none, with which a public batch needs --disclose unfiltered",
        change={"--filter": "none", **private, **{name: LEAVE_OUT for name in public if public[name]}},
    )
    raise UnfilteredRefusedError.of([moved, without])


def _renamed(gone: TrainedSet) -> Path | None:
    folder = Path(str(gone.path)).parent
    neighbours = islice(sorted(folder.iterdir()), NEIGHBOURS_MAX) if os.access(folder, os.R_OK) else ()
    return next((path for path in neighbours if gone.run and has_training_image(path, Path(gone.run))), None)
