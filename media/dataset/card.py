"""Writes `README.md`, the data card of a batch folder. It has neither the seed nor a path of this machine.

The card's header tells Hugging Face's `datasets` which files are the data, so that the charts are left out. That
package caches a local data set by the folder's last name and this header alone. The header therefore has a hash of
the images and the table, or a second batch of the same name would load as the first.
"""

from __future__ import annotations

import json
import re
import shlex
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Protocol

from ...consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS
from ...consensus.base.hashing import sha256
from ..files.atomic_write import write_file
from ..marks.generator_model import VERSION_DETAIL, model_label
from ..portraits.options import ATTRIBUTES
from ..portraits.recipe import PORTRAITS_SHA256
from ..system.install_hints import INSTALL_COMMAND
from .built_in_models import VARIETIES, ModelFacts, batch_facts
from .croissant import (
    NO_LICENSE,
    Description,
    Published,
    croissant_text,
    with_croissant_title,
    with_publication,
)
from .layout import CARD_FILE, CROISSANT_FILE, IMAGES, METADATA_FILE, PROOF_FILE
from .people import PERSON, PERSON_ID
from .registration_file import FolderRegistration
from .table import FILE_NAME, read_text
from .table_summary import TableSummary, summarize_table

CARD_BYTES_MAX: Final = 2**23
CARD_VERSION: Final = 2
"""The version of the wording. Audits of fetched folders need the earlier ones too; see `fetched_texts`."""
INSTALL_WARNING: Final = "facechain is on no package index. The package `facechain` on PyPI is somebody else's project, so do not install it."
INSTALL_STEPS: Final = (
    "Ask the data set's author or the node's operator for facechain's wheel or source folder. "
    "With Python 3.11 or newer, install that in a virtual environment:"
)
LOAD_LINES: Final = (
    "import datasets",
    "",
    'data = datasets.load_dataset("FOLDER", split="train")',
    "print(data[0])",
)
PORTRAITS_TERMS: Final = (
    "CC BY 4.0: commercial use is allowed, with credit to FairFace (Kärkkäinen and Joo 2021)"
)
PORTRAITS_LICENSE: Final = "https://creativecommons.org/licenses/by/4.0/"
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
_NOT_LOADED: Final = frozenset({".avif", ".heic"})
"""The suffixes of fetched files that the image loader of `datasets` does not know."""
_BEGIN: Final = "<!-- facechain writes the registration from here -->"
_END: Final = "<!-- to here -->"
_ABOUT_TITLES: Final = "A title proves nothing, and need not be unique."
_HEADING: Final = re.compile(
    rf"^---(?:\r?\n)+# (?:.*(?:\r?\n)+(?P<below>.*?), titled by .*{_ABOUT_TITLES}|(?P<heading>[^\r\n]*))",
    re.MULTILINE,
)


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
    """What the batch has, such as "24 synthetic faces". It is the heading, unless there is a `batch_title`."""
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
    variety: str | None = None
    """The variety of a batch of portraits."""
    batch_title: str | None = None
    """The title that the author gave the batch, as plain text."""
    author: str | None = None
    """The author's name or key as plain text, which is shown with `batch_title`."""
    version: int = CARD_VERSION

    @property
    def facts(self) -> ModelFacts | None:
        """What is known about the generator, if it is a built-in one that made the images."""
        if self.model is None or self.is_declared:
            return None
        return batch_facts(self.model.artifact, self.variety, self.version)


def write_card(folder: Path, card: DataCard) -> None:
    """Write the card and the Croissant file of a new folder whose table is complete.

    `add_registration` fills in the card's last section.
    """
    with (folder / METADATA_FILE).open("rb") as table:
        texts = describe(card, summarize_table(table, counted=counted_columns(card.variety)))
    for name, text in texts.items():
        write_file(folder / name, text.encode(errors="replace"))


def counted_columns(variety: str | None) -> tuple[str, ...]:
    """Return the columns whose values the card of a batch with this variety counts."""
    return (PERSON_ID, *ATTRIBUTES) if variety else ()


def describe(card: DataCard, table: TableSummary, published: Published | None = None) -> dict[str, str]:
    """Return the card and the Croissant file for a table, by their names."""
    link = None if published is None else published.link
    texts = {
        CROISSANT_FILE: croissant_text(replace(description_of(card), link=link), table),
        CARD_FILE: _card_text(card, table),
    }
    texts |= _titled(texts, card.batch_title, card.author)
    if published is not None and card.version > 1:
        texts[CROISSANT_FILE] = with_publication(texts[CROISSANT_FILE], published)
    return texts


def _card_text(card: DataCard, table: TableSummary) -> str:
    by_meaning: dict[str, list[str]] = {}
    for name, meaning in card.columns.items():
        by_meaning.setdefault(meaning, []).append(f"`{name}`" if name.isidentifier() else _as_text(name))
    lines = [
        *_header(card, table),
        f"\n# {card.title}\n",
        *_origin(card),
        "\n## Columns\n",
        "- `image`: the image.",
        *(f"- {', '.join(names)}: {meaning}" for meaning, names in by_meaning.items()),
        *(f"\n{_as_text(note)}" for note in card.notes),
        *_unknown_suffixes(card),
        *_loading(card),
        (
            "\nAfter you edit the table or move this folder, pass "
            '`download_mode="force_redownload"` to `datasets.load_dataset`, or it uses its cache.\n'
        ),
        *_make_up(card, table),
        *_about_model(card.facts),
        _section("This batch is not registered yet. Its author can register it with `facechain submit`."),
    ]
    return "\n".join(lines) + "\n"


def set_title(folder: Path, title: str | None, author: str | None) -> None:
    """Show a batch's title with its author in a folder's card and Croissant file. None removes an earlier title."""
    texts = {name: read_text(folder / name, CARD_BYTES_MAX) or "" for name in (CROISSANT_FILE, CARD_FILE)}
    for name, text in _titled(texts, title, author).items():
        if text != texts[name]:
            write_file(folder / name, text.encode())


def _titled(texts: Mapping[str, str], title: str | None, author: str | None) -> dict[str, str]:
    text = texts[CARD_FILE]
    if (found := _HEADING.search(text)) is None or (title is None and found["below"] is None):
        return {}
    heading = summary = found["below"] or found["heading"]
    if title is not None:
        # Markdown also links a bare address, and drops the # that ends a heading.
        shown = re.sub(r"(?i):(?=//)|(?<=www)\.|@|(?<= )#", r"\\\g<0>", _as_text(title))
        heading = f"{shown}\n\n{summary}, titled by {_as_text(author or 'its author')}. {_ABOUT_TITLES}"
    return {
        CROISSANT_FILE: with_croissant_title(
            texts[CROISSANT_FILE], summary, title, author, had_title=found["below"] is not None
        ),
        CARD_FILE: f"{text[: found.start()]}---\n\n# {heading}{text[found.end() :]}",
    }


def add_registration(
    folder: Path, registration: FolderRegistration, *, is_published: bool, is_generated: bool
) -> None:
    """Name the batch, its network and its author in a folder's card and Croissant file. Other text is kept."""
    text = read_text(folder / CARD_FILE, CARD_BYTES_MAX)
    if text is not None:
        text = with_registration(text, registration, is_published=is_published, is_generated=is_generated)
        write_file(folder / CARD_FILE, text.encode())
    text = read_text(folder / CROISSANT_FILE, CARD_BYTES_MAX)
    if text is not None:
        published = Published(
            batch=registration.batch,
            network=registration.network_id,
            author=f"key {registration.author.hex()}",
            time_ms=time.time_ns() // 10**6,
            link=registration.link,
        )
        write_file(folder / CROISSANT_FILE, with_publication(text, published).encode())


def with_registration(
    text: str,
    registration: FolderRegistration,
    *,
    is_published: bool,
    is_generated: bool,
    is_provable: bool = False,
    version: int = CARD_VERSION,
) -> str:
    """Return a card whose last section is about this registration.

    `is_provable` says that any auditor can generate the images again.
    """
    batch, network, link = registration.batch.hex(), registration.network_id.hex(), registration.link
    node = "URL_OF_A_NODE" if link is None or version == 1 else shlex.quote(link.rpartition("/statement/")[0])
    options = f"--api {node} --trust-network {network}"
    regenerate = " --regenerate" if is_provable and version > 1 else ""
    paragraphs = [
        (
            f"- **Batch:** `{batch}`\n"
            f"- **Network:** {_as_text(registration.network_name)} (`{network}`)\n"
            f"- **Author:** `{registration.author.hex()}`"
            + ("" if link is None else f"\n- **Link:** <{link}>")
        ),
        (
            "Anybody can create a network, so confirm its id with a source other than this folder. "
            "Then check the images and their labels, from inside this folder:"
        ),
    ]
    if registration.writer is not None and version > 1:
        paragraphs += [
            f"    facechain verify .{regenerate} --trust-network {network}",
            (
                f"That needs no node, but only `{PROOF_FILE}`, which must have been saved after the batch became final. "
                "Otherwise, or to learn of later withdrawals, ask a node:"
            ),
        ]
    paragraphs.append(f"    facechain audit .{regenerate} {options}")
    if is_generated:
        needs = "the generator" if is_published else "the generator, and the seed, which the author keeps"
        ending = "The generator comes with facechain." if regenerate else f"This needs {needs}."
        paragraphs.append(f"With `--regenerate`, every image is generated again and compared. {ending}")
    if is_published:
        paragraphs += [
            "To get the images from the network:",
            f"    facechain fetch {batch} --out faces {options}",
        ]
    if version > 1:
        paragraphs += [
            "### Install facechain",
            f"{INSTALL_WARNING} {INSTALL_STEPS}",
            f"    {INSTALL_COMMAND}",
        ]
    before, _, rest = text.partition(_BEGIN)
    after = rest.split(_END, 1)[-1] or "\n"
    return f"{before.rstrip()}\n\n{_section(*paragraphs)}{after}"


def split_card(text: str) -> tuple[str, str] | None:
    """Return the part of a card that facechain writes, and a user's text below it. None for another kind of card."""
    above, end, below = text.partition(_END)
    return (above + end, below) if end else None


def license_of(terms: str | None) -> str:
    """Return the Hub's name for the licence of images with these terms."""
    return "cc-by-4.0" if terms == PORTRAITS_TERMS else "other" if terms else "unknown"


def _section(*paragraphs: str) -> str:
    return "\n\n".join((_BEGIN, "## Registration", *paragraphs, _END))


def _header(card: DataCard, table: TableSummary) -> Iterator[str]:
    contents = sha256(card.images_hash + bytes.fromhex(table.sha256)).hex()
    yield "---"
    yield f"license: {license_of(card.terms)}"
    yield f"configs:\n- config_name: default\n  description: contents {contents}"
    yield "  data_files:\n  - split: train\n    path:"
    yield from (f"    - {IMAGES}/*{suffix}" for suffix in card.suffixes)
    yield f"    - {METADATA_FILE}"
    # Stated types keep a user from adding columns, so they are stated only where `datasets` would guess wrongly.
    if table.has_late_types and all(table.types.values()):
        yield "  features:\n  - name: image\n    dtype: image"
        yield from (
            f'  - name: {json.dumps(name)}\n    dtype: "{kind}"' for name, kind in table.types.items()
        )
    yield "tags:\n- synthetic\n---"


def _unknown_suffixes(card: DataCard) -> Iterator[str]:
    if unknown := [suffix[1:].upper() for suffix in card.suffixes if suffix in _NOT_LOADED]:
        yield (
            f"\n**`datasets` cannot load the {' and '.join(unknown)} images.** "
            f"Open the files that `{FILE_NAME}` names in `{METADATA_FILE}` with Pillow instead."
        )


def _loading(card: DataCard) -> Iterator[str]:
    if card.version > 1:
        yield "\n## Load it\n"
        yield "`FOLDER` is the path of this folder, or the name of its repository on the Hugging Face Hub.\n"
        yield from ("```python", *LOAD_LINES, "```")


def _make_up(card: DataCard, table: TableSummary) -> Iterator[str]:
    if card.variety is None:
        return
    yield "## Make-up\n"
    yield f"- **People:** {len(table.counts[PERSON_ID]):,}"
    yield f"- **Variety:** {card.variety}. {VARIETIES[card.variety]}"
    yield "\n| requested | images |\n|---|---|"
    for name, values in ATTRIBUTES.items():
        counts = table.counts[name]
        yield f"| `{name}` | {', '.join(f'{value}: {counts[value]:,}' for value in values if counts[value])} |"
    yield ""


def _about_model(facts: ModelFacts | None) -> Iterator[str]:
    if facts is not None:
        limits = (*facts.limits, *facts.biases, facts.privacy)
        for heading, sentences in (("What is behind the faces", facts.lineage), ("Limits", limits)):
            yield from (f"## {heading}\n", *(f"- {sentence}" for sentence in sentences), "")


def description_of(card: DataCard) -> Description:
    """Return what a Croissant file says about the batch of a card."""
    terms = card.terms or (NO_LICENSE if card.version > 1 else None)
    model = (
        "a generator that is not recorded"
        if card.model is None
        else f"the generator {_model_name(card.model)}"
    )
    origin = (
        f"The author declares that {model} made the images."
        if card.is_declared
        else f"The images are registered as made by {model}."
    )
    return Description(
        title=card.title,
        origin=origin + ("" if card.variety is None else f" Their variety is {card.variety}."),
        license=PORTRAITS_LICENSE if terms == PORTRAITS_TERMS else terms,
        credit="; ".join(_credits(card)) or None,
        facts=card.facts,
        meanings={name: meaning.replace("**", "") for name, meaning in card.columns.items()},
        suffixes=card.suffixes,
    )


def _model_name(model: ModelRecord) -> str:
    is_celeba = model.artifact.hex() in CELEBA_GENERATORS
    return "celeba-32" if is_celeba else model_label(model.name, dict(model.details).get(VERSION_DETAIL))


def _credits(card: DataCard) -> Iterator[str]:
    terms = card.terms or ""
    if PORTRAITS_TERMS in terms or (card.model is not None and card.model.artifact == PORTRAITS_SHA256):
        yield FAIRFACE_CREDIT
    if CELEBA_TERMS in terms:
        yield CELEBA_CREDIT


def _origin(card: DataCard) -> Iterator[str]:
    generator, model, terms = "not recorded", card.model, card.terms or ""
    if model is not None:
        weights, generator = model.artifact.hex(), _as_text(_model_name(model))
        generator += f" (SHA-256 `{weights}`)" if any(model.artifact) else ""
    yield f"- **Generator:** {generator}"
    if card.is_declared:
        yield "- **Origin:** declared by the author. Another program made the images, and they cannot be regenerated."
    yield f"- **Terms:** {_as_text(terms or 'not stated, so ask the author before you use the images')}"
    if terms == PORTRAITS_TERMS:
        yield f"- **Licence:** <{PORTRAITS_LICENSE}>"
    yield from (f"- **Credit:** {credit}" for credit in _credits(card))


def _as_text(text: str) -> str:
    """Escape a user's text, so that Markdown makes no link, image, heading or HTML of it."""
    printable = "".join(filter(str.isprintable, " ".join(text.split())))
    return re.sub(r"[\\`*_\[\]<>&|~$]|^[#+-]|(?<=^\d)[.)]", r"\\\g<0>", printable)
