"""A batch whose parts differ in everything that an answer shows: model, review, terms, privacy and release filter."""

from dataclasses import replace
from pathlib import Path

from facechain.client import NodeClient
from facechain.consensus.audit.anonymization_review_claims import DeclaredReview, review_details
from facechain.consensus.audit.declared_image_kind import REPLACED_FACES
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import group_id
from support.chain import make_stage
from support.pictures import make_picture, picture_batch
from support.portrait_batches import checkpoint, put

NAMES = ("checked", "unchecked", "private", "plain", "other")
"""Two anonymised photographs, an image of a private model, one without a model, and one that is not registered."""


def register_mixed_batch(node, folder: Path, *, has_only_totals=False) -> bytes:
    """Write NAME.png for each of `NAMES`, register all but the last as one batch of three parts, and return its id."""
    pictures = {name: make_picture(number) for number, name in enumerate(NAMES)}
    folder.mkdir()
    for name, picture in pictures.items():
        (folder / f"{name}.png").write_bytes(picture.data)
    details = review_details(
        {
            pictures["checked"].pixel_hash: DeclaredReview(is_checked=True, faces_kept=0),
            pictures["unchecked"].pixel_hash: DeclaredReview(is_checked=False, faces_kept=3),
        }
    )
    if has_only_totals:
        details = {key: details[key] for key in ("faces_kept", "images_checked")}
    anonymizer = put(
        node, make_stage(StageType.TRAINING, name="anonymizer", content=REPLACED_FACES, **details)
    )
    guarantee = {"dp_epsilon": "2", "dp_delta": "1e-05", "dp_unit": "identity", "dp_draws": "per record"}
    private = put(node, make_stage(StageType.TRAINING, name="private-gan", terms="CC0", **guarantee))
    generation = put(node, make_stage(StageType.GENERATION, private))
    unreliable = put(node, make_stage(StageType.FILTER, generation, comparison="unreliable"))
    parts = [
        picture_batch([pictures["private"]], model=private, filter=unreliable),
        picture_batch([pictures["checked"], pictures["unchecked"]], model=anonymizer),
        picture_batch([pictures["plain"]]),
    ]
    group = group_id(header.records_root for _, header in parts)
    for index, (payload, header) in enumerate(parts):
        put(node, payload, replace(header, group=group, part_index=index, part_count=len(parts)))
    checkpoint(node)
    with NodeClient(node.url) as client:
        client.ask(lambda api: api.put_objects([pictures[name].data for name in NAMES[:-1]]))
    return group
