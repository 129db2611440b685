"""Writes the card and the Croissant file of a selection."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES, TERMS
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import make_record, training_record
from facechain.gan.producing.chunk import Chunk
from facechain.gan.producing.data_set import batch_card
from facechain.gan.producing.folder import BatchFacts
from facechain.media.dataset import layout
from facechain.media.dataset.card import (
    CARD_BYTES_MAX,
    PORTRAITS_LICENSE,
    PORTRAITS_TERMS,
    split_card,
    write_card,
)
from facechain.media.dataset.cards.v2 import NO_LICENSE
from facechain.media.dataset.folder_damage import UNREADABLE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.table import CLUSTER, FILE_NAME, read_text
from facechain.media.dataset.title import title_in

from .labels import Rows
from .original import Original


def write_selection_card(
    original: Original, folder: Path, images: Chunk, *, images_hash: bytes, facts: BatchFacts, rows: Rows
) -> str | None:
    """Write both files, with any text that the author added below the original's card. Return the terms of use."""
    columns = [name for name in dict.fromkeys(chain.from_iterable(rows.values())) if name != FILE_NAME]
    predicted = ["expression"] if (folder / layout.EXPRESSIONS_FILE).exists() else []
    card = batch_card(
        images, images_hash, facts, _model_stages(original), columns=columns, predicted=predicted
    )
    meanings = {
        **card.columns,
        **({} if (folder / layout.CLUSTERING_FOLDER).exists() else {CLUSTER: "its cluster."}),
    }
    meanings = {name: meaning for name, meaning in meanings.items() if name in columns}
    write_card(folder, replace(card, columns=meanings, batch_title=title_in(original.details.items())))
    _, added = split_card(read_text(original.path / layout.CARD_FILE, CARD_BYTES_MAX) or "") or ("", "")
    with (folder / layout.CARD_FILE).open("ab") as file:
        file.write(added.removeprefix("\n").encode())
    return card.terms


def _model_stages(original: Original) -> Sequence[StageRecord]:
    """Return the stages that describe the model. After `--model-statement`, only the Croissant file has its terms."""
    stages, model = original.known_stages, original.facts.model
    if model is None or training_record(stages) is not None:
        return stages
    hashes = (dict(stage.details).get("checkpoint_sha256") for stage in stages)
    weights, stated = next(filter(None, hashes), ZERO_HASH.hex()), NO_LICENSE
    with suppress(*UNREADABLE):
        stated = parse_json((original.path / layout.CROISSANT_FILE).read_bytes())["license"]
    facts = (
        {} if stated == NO_LICENSE else {TERMS: PORTRAITS_TERMS if stated == PORTRAITS_LICENSE else stated}
    )
    name = BUILT_IN_NAMES.get(weights, f"stage {model[:12]}")
    return [make_record(StageType.TRAINING, name, facts, source=None, artifact=bytes.fromhex(weights))]
