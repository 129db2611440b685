"""The texts of a fetched folder's data set card and Croissant file, in the format `facechain-fetched-folder-2`.

The texts must never change, because an audit writes them again to check them.
"""

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, ClassVar, Final

from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.unicode_versions import NEWEST, is_digit, is_printable
from facechain.media.dataset.card_contents import ModelFacts
from facechain.media.dataset.croissant import Description
from facechain.media.dataset.layout import IMAGES, METADATA_FILE, PROOF_FILE
from facechain.media.dataset.people import PERSON, PERSON_ID
from facechain.media.dataset.table import CLUSTER, FILE_NAME
from facechain.media.marks.generator_model import VERSION_DETAIL, model_label
from facechain.media.portraits.options import ATTRIBUTES
from facechain.media.portraits.recipe import PORTRAITS_SHA256

if TYPE_CHECKING:
    from facechain.media.dataset.card_contents import CardContents, ModelRecord
    from facechain.media.dataset.registration_file import FolderRegistration
    from facechain.media.dataset.table_summary import TableSummary

NO_LICENSE: Final = "Not stated. Ask the author before you use the images."
"""Croissant requires a licence. This stands in for it if a batch has no terms."""
INSTALL_WARNING: Final = "facechain is on no package index. The package `facechain` on PyPI is somebody else's project, so do not install it."
INSTALL_STEPS: Final = (
    "Ask the data set's author or the node's operator for facechain's wheel or source folder. "
    "With Python 3.11 or newer, install that in a virtual environment:"
)
INSTALL_COMMAND: Final = "python -m pip install ./WHEEL_OR_FOLDER"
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
BEGIN: Final = "<!-- facechain writes the registration from here -->"
END: Final = "<!-- to here -->"
ABOUT_TITLES: Final = "A title proves nothing, and need not be unique."

_PRIVACY: Final = (
    "The generator was trained without differential privacy, and a face may resemble a real person."
)

_SEX: Final = "Sex is FairFace's binary label of appearance."
_CHOICE: Final = "The training photographs were chosen as roughly frontal, lit and sharp."
_BACKGROUND: Final = "All portraits share much of their background, which a learner may exploit."
_SKIN_AS_LIGHTNESS: Final = (
    'In the varieties low, normal and high, "skin" is the lightness of the skin in the image, so "dark" is largely '
    "dim light. A set that is balanced in this label is only partly balanced in skin tone."
)
_SKIN_IN_STUDIO: Final = (
    'In the variety studio, every skin tone is well lit, so "dark" asks for dark skin and not for dim light. '
    'In the varieties low, normal and high, "skin" is the lightness in the image, so do not compare the labels.'
)

PORTRAITS: Final = ModelFacts(
    lineage=(
        "The generator learned from 16,923 photographs of FairFace (CC BY 4.0).",
        "YuNet (MIT; trained on WIDER FACE) found the faces in them.",
        "A small network that was trained on FairFace estimated their attributes.",
        (
            "dlib's face recogniser (public domain; trained on FaceScrub, VGG Face and images from the web) "
            "described each person, and was part of a loss."
        ),
        (
            "EfficientNet-Lite1 (Apache-2.0; trained on ImageNet) and ViT-S/16 (Apache-2.0; trained on ImageNet-21k "
            "and ImageNet) were parts of the discriminator and of losses."
        ),
        "No weights of these networks are in the generator. The data sets behind them have terms of their own.",
    ),
    biases=(_SEX, _SKIN_AS_LIGHTNESS, _BACKGROUND, _CHOICE),
    limits=(
        "The faces have 128x128 pixels, and are easy to tell from photographs.",
        "Hair, clothes and background are often smeared, and teeth and glasses can be garbled.",
        "Heads turn only a little, and the only expression is a smile.",
    ),
    privacy=_PRIVACY,
)
CELEBA: Final = ModelFacts(
    lineage=(
        "The generator learned from photographs of CelebA, which is available for non-commercial research only.",
        (
            "Its current version was also trained with losses on the features of EfficientNet-Lite (trained on "
            "ImageNet) and of dlib's face recogniser (trained on FaceScrub, VGG Face and images from the web)."
        ),
    ),
    biases=(
        "CelebA shows celebrities. Young, light-skinned, made-up and smiling faces are over-represented.",
    ),
    limits=("The faces have 32x32 pixels.",),
    privacy=_PRIVACY,
)
VARIETIES: Final = {
    "low": "The faces have fewer flaws than at normal variety, and are more alike.",
    "normal": "People and scenes are drawn as the generator learned them.",
    "high": "People are exaggerated, and one person's images vary more than at normal variety.",
    "studio": "The faces are well lit in every skin tone, and nearly frontal.",
}
"""What each variety of `portraits` does."""


@dataclass(frozen=True, kw_only=True)
class Wording2:
    """The sentences of version 2, and their order."""

    unicode: int = NEWEST
    """The Unicode version of the Python that wrote the texts.

    Stored cards leave out the characters that this version did not know.
    """

    DEPENDS_ON_PYTHON: ClassVar[bool] = True
    INHERITS_CREDIT: ClassVar[bool] = False
    """Whether a model trained from `portraits` inherits the duty to give credit."""
    VARIETIES: ClassVar[Mapping[str, str]] = VARIETIES
    INSTALL_STEPS: ClassVar[str] = INSTALL_STEPS
    NO_LICENSE: ClassVar[str | None] = NO_LICENSE
    REGENERATE: ClassVar[str] = " --regenerate"
    HAS_PUBLICATION: ClassVar[bool] = True
    """Whether the Croissant file names the registration."""
    KNOWS_VERSIONS: ClassVar[bool] = False
    """Whether this wording supports versions of a data set.

    If so, the Croissant file has a citation and a version number, and a version is identified by its own id.
    """

    def facts(self, card: CardContents) -> ModelFacts | None:
        """Return the facts that the card states about a built-in generator.

        Return None unless a built-in generator made the images.
        """
        if card.model is None or card.is_declared:
            return None
        if card.model.artifact == PORTRAITS_SHA256:
            return self._portrait_facts(card.variety)
        return CELEBA if card.model.artifact.hex() in CELEBA_GENERATORS else None

    def summary(self, images: int, kinds: Iterable[str]) -> str:
        """Return the one-line summary of a fetched folder. `kinds` has the registered claim of each part."""
        return f"{images:,} images, registered as {' or '.join(dict.fromkeys(kinds))}"

    def heading(self, summary: str, title: str, author: str | None) -> str:
        """Return the heading of a batch with a title, and the line below it."""
        # Markdown also links a bare address, and drops the # that ends a heading.
        shown = re.sub(r"(?i):(?=//)|(?<=www)\.|@|(?<= )#", r"\\\g<0>", self._as_text(title))
        return f"{shown}\n\n{summary}, titled by {self._as_text(author or 'its author')}. {ABOUT_TITLES}"

    def column_meanings(self, derived: Iterable[str], authored: Iterable[str]) -> dict[str, str]:
        """Explain, in Markdown, the columns that follow from the chain and those that the author has published."""
        meanings = {CLUSTER: "its cluster.", **PORTRAIT_COLUMNS}
        return {name: meanings[name] for name in derived} | {
            name: PERSON_ID_COLUMN.get(name, "published by the author.") for name in authored
        }

    def notes(self, missing_labels: Sequence[str]) -> tuple[str, ...]:
        """Return a paragraph that names the labels missing from the table, or () if none is missing."""
        if not missing_labels:
            return ()
        return (f"These labels are missing, because only the author has them: {', '.join(missing_labels)}.",)

    def card_text(self, card: CardContents, table: TableSummary) -> str:
        """Return the card of a batch that has no title and is not registered."""
        by_meaning: dict[str, list[str]] = {}
        for name, meaning in card.columns.items():
            by_meaning.setdefault(meaning, []).append(
                f"`{name}`" if name.isidentifier() else self._as_text(name)
            )
        lines = [
            *_header(card, table),
            f"\n# {card.title}\n",
            *self._origin(card),
            "\n## Columns\n",
            "- `image`: the image.",
            *(f"- {', '.join(names)}: {meaning}" for meaning, names in by_meaning.items()),
            *(f"\n{self._as_text(note)}" for note in card.notes),
            *_unknown_suffixes(card),
            *self._loading(),
            (
                "\nAfter you edit the table or move this folder, pass "
                '`download_mode="force_redownload"` to `datasets.load_dataset`, or it uses its cache.\n'
            ),
            *self._make_up(card, table),
            *_about_model(self.facts(card)),
            _section("This batch is not registered yet. Its author can register it with `facechain submit`."),
        ]
        return "\n".join(lines) + "\n"

    def description(self, card: CardContents) -> Description:
        """Return what a Croissant file says about the batch of a card."""
        terms = card.terms or self.NO_LICENSE
        model = (
            "a generator that is not recorded"
            if card.model is None
            else f"the generator {self._model_name(card.model)}"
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
            credit="; ".join(self._credits(card)) or None,
            facts=self.facts(card),
            meanings={name: meaning.replace("**", "") for name, meaning in card.columns.items()},
            other_meaning="added by a user.",
            suffixes=card.suffixes,
        )

    def registration_section(
        self, registration: FolderRegistration, *, is_published: bool, is_generated: bool, is_provable: bool
    ) -> str:
        """Return the card's last section, "Registration", enclosed in the markers `BEGIN` and `END`."""
        batch, network, link = registration.batch.hex(), registration.network_id.hex(), registration.link
        options = f"--api {self._node(link)} --trust-network {network}"
        regenerate = self.REGENERATE if is_provable else ""
        paragraphs = [
            (
                f"- **Batch:** `{batch}`\n"
                f"- **Network:** {self._as_text(registration.network_name)} (`{network}`)\n"
                f"- **Author:** `{registration.author.hex()}`"
                + ("" if link is None else f"\n- **Link:** <{link}>")
            ),
            (
                "Anybody can create a network, so confirm its id with a source other than this folder. "
                "Then check the images and their labels, from inside this folder:"
            ),
        ]
        if registration.writer is not None:
            paragraphs += self._offline_check(f"facechain verify .{regenerate} --trust-network {network}")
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
        return _section(*paragraphs, *self._installation())

    def _portrait_facts(self, variety: str | None, /) -> ModelFacts:
        if variety == "studio":
            return replace(PORTRAITS, biases=(_SEX, _SKIN_IN_STUDIO, _BACKGROUND, _CHOICE))
        return PORTRAITS

    def _loading(self) -> Iterable[str]:
        yield "\n## Load it\n"
        yield "`FOLDER` is the path of this folder, or the name of its repository on the Hugging Face Hub.\n"
        yield from ("```python", *LOAD_LINES, "```")

    def _node(self, link: str | None, /) -> str:
        return "URL_OF_A_NODE" if link is None else shlex.quote(link.rpartition("/statement/")[0])

    def _offline_check(self, command: str, /) -> Iterable[str]:
        yield f"    {command}"
        yield (
            f"That needs no node, but only `{PROOF_FILE}`, which must have been saved after the batch became final. "
            "Otherwise, or to learn of later withdrawals, ask a node:"
        )

    def _installation(self) -> Iterable[str]:
        return "### Install facechain", f"{INSTALL_WARNING} {self.INSTALL_STEPS}", f"    {INSTALL_COMMAND}"

    def _make_up(self, card: CardContents, table: TableSummary) -> Iterator[str]:
        if card.variety is None:
            return
        yield "## Make-up\n"
        yield f"- **People:** {len(table.counts[PERSON_ID]):,}"
        yield f"- **Variety:** {card.variety}. {self.VARIETIES[card.variety]}"
        yield "\n| requested | images |\n|---|---|"
        for name, values in ATTRIBUTES.items():
            counts = table.counts[name]
            yield f"| `{name}` | {', '.join(f'{value}: {counts[value]:,}' for value in values if counts[value])} |"
        yield ""

    def _model_name(self, model: ModelRecord) -> str:
        is_celeba = model.artifact.hex() in CELEBA_GENERATORS
        return "celeba-32" if is_celeba else model_label(model.name, dict(model.details).get(VERSION_DETAIL))

    def _credits(self, card: CardContents) -> Iterator[str]:
        terms = card.terms or ""
        if PORTRAITS_TERMS in terms or (card.model is not None and card.model.artifact == PORTRAITS_SHA256):
            yield FAIRFACE_CREDIT
        if CELEBA_TERMS in terms:
            yield CELEBA_CREDIT

    def _origin(self, card: CardContents) -> Iterator[str]:
        generator, model, terms = "not recorded", card.model, card.terms or ""
        if model is not None:
            weights, generator = model.artifact.hex(), self._as_text(self._model_name(model))
            generator += f" (SHA-256 `{weights}`)" if any(model.artifact) else ""
        yield f"- **Generator:** {generator}"
        if card.is_declared:
            yield "- **Origin:** declared by the author. Another program made the images, and they cannot be regenerated."
        yield f"- **Terms:** {self._as_text(terms or 'not stated, so ask the author before you use the images')}"
        if terms == PORTRAITS_TERMS:
            yield f"- **Licence:** <{PORTRAITS_LICENSE}>"
        yield from (f"- **Credit:** {credit}" for credit in self._credits(card))

    def _as_text(self, text: str) -> str:
        """Escape a user's text, so that Markdown makes no link, image, heading or HTML of it."""
        shown = "".join(filter(self._is_shown, " ".join(text.split())))
        escaped = re.sub(r"[\\`*_\[\]<>&|~$]|^[#+-]", r"\\\g<0>", shown)
        starts_a_list = shown[1:2] in {".", ")"} and is_digit(shown[0])
        return f"{escaped[0]}\\{escaped[1:]}" if starts_a_list else escaped

    def _is_shown(self, letter: str) -> bool:
        return is_printable(letter, self.unicode)


def license_of(terms: str | None) -> str:
    """Return the Hub's name for the licence of images with these terms."""
    return "cc-by-4.0" if terms == PORTRAITS_TERMS else "other" if terms else "unknown"


def _section(*paragraphs: str) -> str:
    return "\n\n".join((BEGIN, "## Registration", *paragraphs, END))


def _header(card: CardContents, table: TableSummary) -> Iterator[str]:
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


def _unknown_suffixes(card: CardContents) -> Iterator[str]:
    if unknown := [suffix[1:].upper() for suffix in card.suffixes if suffix in _NOT_LOADED]:
        yield (
            f"\n**`datasets` cannot load the {' and '.join(unknown)} images.** "
            f"Open the files that `{FILE_NAME}` names in `{METADATA_FILE}` with Pillow instead."
        )


def _about_model(facts: ModelFacts | None) -> Iterator[str]:
    if facts is not None:
        limits = (*facts.limits, *facts.biases, facts.privacy)
        for heading, sentences in (("What is behind the faces", facts.lineage), ("Limits", limits)):
            yield from (f"## {heading}\n", *(f"- {sentence}" for sentence in sentences), "")
