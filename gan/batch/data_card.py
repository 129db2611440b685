"""Writes the two files that make a batch folder a data set: the table of its images, and its data card.

The card's header tells Hugging Face's `datasets` which files are the data, so that the charts are left out. Neither
file has the seed, and neither goes on the chain.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap
from pathlib import Path
from typing import Final

from ...consensus.audit.model_terms import CELEBA_GENERATORS
from ...media.marks.generator_model import VERSION_DETAIL, model_label
from ..faces.generation import image_name
from ..faces.load_generator import DEFAULT_GENERATOR
from ..faces.metadata_table import FILE_NAME, METADATA_FILE, requested_columns, write_metadata
from ..provenance_records import StageRecord, terms_of
from .folder import IMAGES, EncodedImages
from .image_folder import ImageFolder
from .provenance import ProduceOptions

CARD_FILE: Final = "README.md"
HEADER: Final = f"""\
---
configs:
- config_name: default
  data_files:
  - split: train
    path:
    - {IMAGES}/*.png
    - {METADATA_FILE}
tags:
- synthetic
---
"""
REQUESTED_COLUMNS: Final = (
    "- `person`: images with the same number were generated as one person.",
    (
        "- `age`, `sex`, `skin`, `yaw`, `smile`, `glasses`: what was **requested** from the generator. These values "
        "were not measured, and an image may not match them."
    ),
)


def write_data_set(
    folder: Path,
    encoded: EncodedImages,
    *,
    labels: Sequence[int],
    options: ProduceOptions,
    training: StageRecord | None,
    declared: ImageFolder | None,
    predicted: Mapping[str, Sequence[object]],
) -> None:
    """Write `metadata.jsonl` and `README.md` into a batch folder.

    `labels` has each image's cluster, and `training` describes the model. `declared` is the folder from which the
    images were taken, if facechain did not generate them. Its file names stay out of a private batch, because
    generators often put their seeds or prompts there. `predicted` has further columns, which a classifier filled.
    """
    sources = declared.names if declared is not None and options.public else None

    def row(place: int, index: int) -> dict[str, object]:
        return {
            FILE_NAME: f"{IMAGES}/{image_name(index)}",
            "cluster": labels[place],
            **(
                {} if options.portraits is None else requested_columns(options.seed, index, options.portraits)
            ),
            **({} if sources is None else {"source": sources[index]}),
            **{name: values[place] for name, values in predicted.items()},
        }

    write_metadata(folder, starmap(row, enumerate(encoded.indices)))
    lines = [
        HEADER,
        f"# {len(encoded.indices):,} synthetic faces of {encoded.width}x{encoded.height} pixels",
        "",
        *_origin_lines(training, is_declared=declared is not None),
        "",
        "## Columns",
        "",
        "- `image`: the face, from a lossless PNG file.",
        "- `cluster`: its cluster, which the files in `clustering/` describe.",
        *(() if options.portraits is None else REQUESTED_COLUMNS),
        *(() if sources is None else ("- `source`: the name of the file from which it was taken.",)),
        *(f"- `{name}`: predicted by a classifier, so it may be wrong." for name in predicted),
        "",
        *_audit_lines(encoded.indices[0], is_public=options.public, is_declared=declared is not None),
    ]
    (folder / CARD_FILE).write_text("\n".join(lines) + "\n", encoding="utf-8", newline="\n")


def _origin_lines(training: StageRecord | None, *, is_declared: bool) -> Iterator[str]:
    generator = "not recorded"
    if training is not None:
        weights = training.artifact.hex()
        label = model_label(training.name, dict(training.details).get(VERSION_DETAIL))
        generator = DEFAULT_GENERATOR if weights in CELEBA_GENERATORS else _as_text(label)
        generator += f" (SHA-256 `{weights}`)" if any(training.artifact) else ""
    yield f"- **Generator:** {generator}"
    if is_declared:
        yield "- **Origin:** declared by the author. Another program made the images, and they cannot be regenerated."
    yield f"- **Terms:** {_as_text(terms_of(training) or 'not stated, so ask the author before you use the images')}"


def _audit_lines(index: int, *, is_public: bool, is_declared: bool) -> Iterator[str]:
    yield "## Audit an image"
    yield ""
    yield "Once the batch is registered, facechain shows who did so, when, and whether an image was changed since:"
    yield ""
    yield f"    facechain audit {IMAGES}/{image_name(index)} --api URL_OF_A_NODE"
    if not is_declared:
        yield ""
        needs = "that generator" if is_public else "that generator, and the seed, which the author keeps"
        yield f"With `--regenerate`, it also generates the image again and compares it. This needs {needs}."


def _as_text(text: str) -> str:
    """Escape a user's text, so that Markdown makes no link, image or HTML of it."""
    return re.sub(r"[\\`*_\[\]<>&|~$]", r"\\\g<0>", " ".join(text.split()))
