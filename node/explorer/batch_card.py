"""Prepares what a published batch's page has of its card, its Croissant description and its downloads.

The sentences are those of the card in the zip. A page must be cheap, so it reads no table and looks at few files.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from facechain.consensus.audit.model_terms import DECLARED_ORIGIN, combined_terms
from facechain.consensus.base.display import counted
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader
from facechain.media.dataset import card
from facechain.media.dataset.built_in_models import VARIETIES
from facechain.media.dataset.croissant import Published, croissant_for_page
from facechain.media.dataset.fetched_texts import column_meanings, image_file_name
from facechain.media.dataset.link import BatchLink
from facechain.media.dataset.people import portrait_columns
from facechain.media.dataset.table import CLUSTER, encode_row
from facechain.media.dataset.table_summary import summarize_table
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.handlers.batch_contents import (
    HEAD_BYTES,
    Refusal,
    hides_card,
    serves_labels,
    serves_list,
)
from facechain.node.api.handlers.batch_downloads import why_no_download, zip_name
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.api.views.batch_parts import linked_parts
from facechain.node.api.views.batch_summary import StoredFiles
from facechain.node.api.views.data_sets import is_placeholder_model
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.proofs.key_names import names_of
from facechain.node.proofs.left_out_images import spread

from .authors_folder import folder_view
from .label_summaries import LabelColumn
from .set_indexes import PageIndexes

FORMATS_SAMPLED: Final = 8
"""From this many files, the page takes the formats of all."""
_LOAD: Final = "\n".join(card.LOAD_LINES)
_LOAD_FOLDER: Final = """from facechain.client import ImageDataset

data = ImageDataset("FOLDER"{})
pixels, labels = data[0]
print(len(data), data.names[0], pixels.shape, labels)"""
"""The code sample that loads an author's own folder.

`datasets` would fail on a table that names a removed image, and may silently drop images or labels of a set with splits.
"""
_INSTALL: Final = {
    "warning": card.INSTALL_WARNING,
    "steps": (
        "Ask the data set's author or the node's operator for facechain's wheel or source folder. Then install it in a "
        "virtual environment with Python 3.14:"
    ),
    "command": card.INSTALL_COMMAND,
}


def card_view(
    snapshot: ChainSnapshot,
    context: ApiContext,
    indexes: PageIndexes,
    data: Mapping[str, Any],
    link: BatchLink,
) -> dict[str, Any]:
    """Return the template values for a published batch. `data` is the result of `data_set_view`."""
    # Like a download, the card is about all parts, even if the page shows only one of them.
    parts, header = linked_parts(snapshot, bytes.fromhex(data["parts"][0])), data["header"]
    stages = {fact.id: fact.stage for fact in snapshot.revocations().sources_of(header)}
    generation = next((item for item in stages.values() if item.stage_type is StageType.GENERATION), None)
    is_hidden = hides_card(snapshot, parts, header)
    published: tuple[LabelColumn, ...] | None = () if data["has_own_table"] else data["published"]
    recipe, row = data["recipe"], dict[str, object]({CLUSTER: 0} if data["clusters"] else {})
    if recipe is not None:
        row |= portrait_columns(recipe.seed, 0, recipe.options, "")
    authored = {column.name: column.kind for column in published or () if column.name not in row}
    refusal, suffixes = _sample_files(context, data)
    if folder := folder_view(snapshot, context.objects, data, indexes):
        refusal = _folder_refusal(folder) or refusal
    elif _lacks_description(snapshot, context, parts, header, has_labels=published is not None):
        refusal = Refusal.LACKS_FILES
    refusal = Refusal.HIDDEN if is_hidden else refusal
    about = card.DataCard(
        title=counted(data["images"], "image") if data["is_whole"] else "Images",
        images_hash=link.batch,
        model=stages.get(header.model) if len(data["facts"]["models"]) == 1 else None,
        terms=combined_terms(dict(data["facts"]["terms"])),
        clustering=stages.get(header.clustering),
        filter=stages.get(header.filter),
        is_declared=generation is not None and DECLARED_ORIGIN in generation.details,
        variety=None if recipe is None else recipe.options.variety,
        columns=column_meanings(row, authored),
        suffixes=suffixes,
    )
    table = summarize_table([encode_row(row)], counted=())
    croissant = croissant_for_page(
        card.description_of(about if _names_generator(about.model) else replace(about, model=None)),
        replace(table, types={**table.types, **authored}),
        _registration(snapshot, data, link),
        title=data["title"],
        files_url=f"{link.node.rstrip('/')}/v1/batches/{link.batch.hex()}",
        has_zip=refusal is None and why_no_download(context) is not Refusal.OFF,
        has_own_layout=bool(folder),
    )
    return {
        "facts": about.facts,
        "folder": folder,
        "variety": about.variety and f"{about.variety}. {VARIETIES[about.variety]}",
        "croissant": croissant,
        "refusal": refusal,
        "is_subset": data["summary"].available < data["images"] - data["summary"].removed
        or bool(folder and folder["withholds_attachments"]),
        "zip_name": zip_name(link.batch),
        "portraits_max": context.config.download_portraits_max,
        "operator_url": context.config.operator_url,
        "load": _LOAD_FOLDER.format("" if data["own_labels"].is_loadable else ", labels=False")
        if folder
        else _LOAD,
        "install": _INSTALL,
        "has_faces": context.config.faces
        and not context.config.read_token
        and data["is_whole"]
        and not (folder and folder["is_elsewhere"]),
    }


def _names_generator(model: object) -> bool:
    return not (isinstance(model, Stage) and is_placeholder_model(model.name, model.artifact))


def _folder_refusal(folder: Mapping[str, Any]) -> Refusal | None:
    if folder["lacks_files"]:
        return Refusal.LACKS_FILES
    return None if folder["fits_in_zip"] else Refusal.TOO_LARGE


def _lacks_description(
    snapshot: ChainSnapshot,
    context: ApiContext,
    parts: Sequence[bytes],
    header: BatchHeader,
    *,
    has_labels: bool,
) -> bool:
    """Return whether the batch's zip needs a file list or published labels that this node lacks.

    Call this only if the page has no file list to show.
    """
    if context.objects is not None and serves_list(snapshot, context.objects, parts):
        return True
    return not has_labels and serves_labels(snapshot, parts, header)


def _registration(snapshot: ChainSnapshot, data: Mapping[str, Any], link: BatchLink) -> Published:
    return Published(
        batch=link.batch,
        network=snapshot.genesis.network_id,
        author=names_of(snapshot.chain, snapshot.state).get(bytes.fromhex(data["author"]), data["author"]),
        time_ms=data["time_ms"],
        link=str(link),
        cited_link=link.cited,
        version=data["version"],
    )


def _sample_files(context: ApiContext, data: Mapping[str, Any]) -> tuple[Refusal | None, tuple[str, ...]]:
    """Return why the node would probably refuse the zip, and the suffixes of the images."""
    files: StoredFiles = data["files"]
    objects, held, lacking = context.objects, files.held, files.lacking
    if objects is None or data["is_pruned"]:
        return Refusal.LACKS_FILES, ()
    if not data["available_images"]:
        return Refusal.HIDDEN, ()
    suffixes = {".png"} if lacking or not held else set()
    with suppress(StorageUnavailable):
        heads = filter(
            None, (objects.get(digest, size=HEAD_BYTES) for digest in spread(held, FORMATS_SAMPLED))
        )
        suffixes.update(image_file_name("", head) for head in heads)
    refusal = None
    if lacking and not data["is_provable"]:
        refusal = Refusal.LACKS_FILES
    elif lacking > context.config.download_portraits_max:
        refusal = Refusal.TOO_MANY
    return refusal, tuple(sorted(suffixes))
