"""Writes `README.md`, the data card of a batch folder. It has neither the seed nor a path of this machine.

The card's header tells Hugging Face's `datasets` which files are the data, so that the charts are left out. That
package caches a local data set by the folder's last name and this header alone. The header therefore has a hash of
the images and the table, or a second batch of the same name would load as the first.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from ...consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS
from ..files.atomic_write import write_file
from ..marks.generator_model import VERSION_DETAIL, model_label
from ..portraits.options import ATTRIBUTES
from ..portraits.recipe import PORTRAITS_SHA256
from .people import PERSON, PERSON_ID
from .registration_file import FolderRegistration
from .table import IMAGES, METADATA_FILE, read_text

CARD_FILE: Final = "README.md"
CARD_BYTES_MAX: Final = 2**23
PORTRAITS_TERMS: Final = (
    "CC BY 4.0: commercial use is allowed, with credit to FairFace (Kärkkäinen and Joo 2021)"
)
FAIRFACE_CREDIT: Final = (
    'Kimmo Kärkkäinen and Jungseock Joo, "FairFace: Face Attribute Dataset for Balanced Race, Gender, and Age for '
    'Bias Measurement and Mitigation", WACV 2021, <https://github.com/joojs/fairface>'
)
CELEBA_CREDIT: Final = 'Ziwei Liu, Ping Luo, Xiaogang Wang and Xiaoou Tang, "Deep Learning Face Attributes in the Wild", ICCV 2015'
PERSON_ID_COLUMN: Final = {PERSON_ID: "an id of the person that stays unique when batches are joined."}
PORTRAIT_COLUMNS: Final = {
    PERSON: "images with the same number were generated as one person.",
    **dict.fromkeys(
        ATTRIBUTES,
        "what was **requested** from the generator. These values were not measured, and an image may not match them.",
    ),
    **PERSON_ID_COLUMN,
}
_BEGIN: Final = "<!-- facechain writes the registration from here -->"
_END: Final = "<!-- to here -->"


class ModelRecord(Protocol):
    """A training stage, signed or not."""

    @property
    def name(self) -> str:
        """The model's name."""

    @property
    def artifact(self) -> bytes:
        """The hash of the model's weights, or zeros."""

    @property
    def details(self) -> tuple[tuple[str, str], ...]:
        """The stage's details."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DataCard:
    """What a data card says about a batch."""

    title: str
    images_hash: bytes
    """Any hash that differs for other images."""
    model: ModelRecord | None
    terms: str | None
    is_declared: bool
    """Whether another program made the images."""
    columns: Mapping[str, str]
    """The meaning of each label, in Markdown."""
    suffixes: tuple[str, ...] = (".png",)
    notes: tuple[str, ...] = ()
    """Further paragraphs, as plain text."""


def write_card(folder: Path, card: DataCard) -> None:
    """Write the card of a folder whose table is complete. `add_registration` fills in its last section.

    What a user wrote below an earlier card is kept.
    """
    below = (read_text(folder / CARD_FILE, CARD_BYTES_MAX) or "").partition(_END)[2] or "\n"
    by_meaning: dict[str, list[str]] = {}
    for name, meaning in card.columns.items():
        by_meaning.setdefault(meaning, []).append(f"`{name}`" if name.isidentifier() else _as_text(name))
    lines = [
        *_header(folder, card),
        f"\n# {card.title}\n",
        *_origin(card),
        "\n## Columns\n",
        "- `image`: the image.",
        *(f"- {', '.join(names)}: {meaning}" for meaning, names in by_meaning.items()),
        *(f"\n{_as_text(note)}" for note in card.notes),
        (
            "\nAfter you edit the table or move this folder, pass "
            '`download_mode="force_redownload"` to `datasets.load_dataset`, or it uses its cache.\n'
        ),
        _section("This batch is not registered yet. Its author can register it with `facechain submit`."),
    ]
    write_file(folder / CARD_FILE, ("\n".join(lines) + below).encode(errors="replace"))


def add_registration(
    folder: Path, registration: FolderRegistration, *, is_published: bool, is_generated: bool
) -> None:
    """Name the batch, its network and its author in a folder's card, if it has one. Other text is kept."""
    text = read_text(folder / CARD_FILE, CARD_BYTES_MAX)
    if text is None:
        return
    batch, network = registration.batch.hex(), registration.network_id.hex()
    options = f"--api URL_OF_A_NODE --trust-network {network}"
    paragraphs = [
        (
            f"- **Batch:** `{batch}`\n"
            f"- **Network:** {_as_text(registration.network_name)} (`{network}`)\n"
            f"- **Author:** `{registration.author.hex()}`"
        ),
        (
            "Anybody can create a network, so confirm its id with a source other than this folder. "
            "Then check the images and their labels, from inside this folder:"
        ),
        f"    facechain audit . {options}",
    ]
    if is_generated:
        needs = "the generator" if is_published else "the generator, and the seed, which the author keeps"
        paragraphs.append(
            f"With `--regenerate`, every image is generated again and compared. This needs {needs}."
        )
    if is_published:
        paragraphs += [
            "To get the images from the network:",
            f"    facechain fetch {batch} --out faces {options}",
        ]
    before, _, rest = text.partition(_BEGIN)
    after = rest.split(_END, 1)[-1] or "\n"
    write_file(folder / CARD_FILE, f"{before.rstrip()}\n\n{_section(*paragraphs)}{after}".encode())


def license_of(terms: str | None) -> str:
    """Return the Hub's name for the licence of images with these terms."""
    return "cc-by-4.0" if terms == PORTRAITS_TERMS else "other" if terms else "unknown"


def _section(*paragraphs: str) -> str:
    return "\n\n".join((_BEGIN, "## Registration", *paragraphs, _END))


def _header(folder: Path, card: DataCard) -> Iterator[str]:
    with (folder / METADATA_FILE).open("rb") as table:
        contents = hashlib.file_digest(table, lambda: hashlib.sha256(card.images_hash)).hexdigest()
    yield "---"
    yield f"license: {license_of(card.terms)}"
    yield f"configs:\n- config_name: default\n  description: contents {contents}"
    yield "  data_files:\n  - split: train\n    path:"
    yield from (f"    - {IMAGES}/*{suffix}" for suffix in card.suffixes)
    yield f"    - {METADATA_FILE}\ntags:\n- synthetic\n---"


def _origin(card: DataCard) -> Iterator[str]:
    generator, model, terms = "not recorded", card.model, card.terms or ""
    if model is not None:
        weights = model.artifact.hex()
        label = model_label(model.name, dict(model.details).get(VERSION_DETAIL))
        generator = "celeba-32" if weights in CELEBA_GENERATORS else _as_text(label)
        generator += f" (SHA-256 `{weights}`)" if any(model.artifact) else ""
    yield f"- **Generator:** {generator}"
    if card.is_declared:
        yield "- **Origin:** declared by the author. Another program made the images, and they cannot be regenerated."
    yield f"- **Terms:** {_as_text(terms or 'not stated, so ask the author before you use the images')}"
    if terms == PORTRAITS_TERMS:
        yield "- **Licence:** <https://creativecommons.org/licenses/by/4.0/>"
    if PORTRAITS_TERMS in terms or (model is not None and model.artifact == PORTRAITS_SHA256):
        yield f"- **Credit:** {FAIRFACE_CREDIT}"
    if CELEBA_TERMS in terms:
        yield f"- **Credit:** {CELEBA_CREDIT}"


def _as_text(text: str) -> str:
    """Escape a user's text, so that Markdown makes no link, image, heading or HTML of it."""
    printable = "".join(filter(str.isprintable, " ".join(text.split())))
    return re.sub(r"[\\`*_\[\]<>&|~$]|^[#+-]|(?<=^\d)[.)]", r"\\\g<0>", printable)
