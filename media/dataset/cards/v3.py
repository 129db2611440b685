"""The texts of a fetched folder's data set card and Croissant file, in the format `facechain-fetched-folder-3`.

The texts must never change, and do not depend on the Python version.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, ClassVar, Final

from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, FROM_PORTRAITS_TERMS, trained_from
from facechain.consensus.base.unicode_versions import is_control
from facechain.media.dataset.card_contents import ModelFacts
from facechain.media.dataset.model_privacy import privacy_rows
from facechain.media.marks.generator_model import VERSION_DETAIL, distinct_name, model_label

from . import v2

if TYPE_CHECKING:
    from facechain.media.dataset.card_contents import CardContents, ModelRecord

INSTALL_STEPS: Final = (
    "Ask the data set's author or the node's operator for facechain's wheel or source folder. Generating images again "
    "needs ONNX Runtime, and so Python 3.11 to 3.14. With one of those, install facechain in a virtual environment:"
)
VARIETIES: Final = v2.VARIETIES | {
    "studio": "The faces are mostly well lit in every skin tone, and nearly frontal."
}

_TRAINING: Final = v2.PORTRAITS.lineage[:-1]
_STUDIO_FIT: Final = (
    "The variety studio was fitted with dlib's recogniser and three more networks: VGG-16 (the licence of the weights "
    "that were used is not recorded; trained on ImageNet), MobileFaceNet (no licence; trained on CASIA-WebFace) and "
    "FaceNet (MIT; trained on CASIA-WebFace)."
)
_RESTRICTED: Final = (
    "{} allow only non-commercial use, and the other data sets behind these networks have terms of their own. The "
    "generator has none of their images, and no weights of these networks. It is an open legal question whether "
    "those terms extend to it."
)
_SKIN_IN_STUDIO: Final = (
    'In the variety studio, "dark" asks for dark skin and not for dim light, although some dark faces still look dim. '
    'In the varieties low, normal and high, "skin" is the lightness in the image, so do not compare the labels.'
)
_STUDIO_BIASES: Final = (
    "FaceNet takes two dark-skinned strangers for one person twice as often as in the variety low.",
    "People of 50 and older look younger than in the variety low.",
)
_STUDIO_LINEAGE: Final = (*_TRAINING, _STUDIO_FIT, _RESTRICTED.format("ImageNet, VGG Face and CASIA-WebFace"))

PORTRAITS: Final = replace(v2.PORTRAITS, lineage=_STUDIO_LINEAGE)
"""The facts that a card states about `portraits`. They cover all its varieties, including `studio`."""
FROM_PORTRAITS: Final = ModelFacts(
    lineage=(
        "The author trained this model from the built-in generator portraits, which the next points describe.",
        *_STUDIO_LINEAGE,
    ),
    biases=("The model may have the biases of portraits, and those of the author's training data.",),
    limits=("What was measured for portraits does not hold for this model.",),
    privacy=v2.PORTRAITS.privacy,
)


class Wording3(v2.Wording2):
    """The wording of version 3.

    It adds what a proof covers, and the terms of the data and models from which `portraits` was made.
    """

    DEPENDS_ON_PYTHON = False
    INHERITS_CREDIT = True
    KNOWS_VERSIONS = True
    VARIETIES: ClassVar[Mapping[str, str]] = VARIETIES
    INSTALL_STEPS = INSTALL_STEPS

    def facts(self, card: CardContents) -> ModelFacts | None:
        model = None if card.is_declared else card.model
        if model is not None and trained_from(model.artifact.hex(), dict(model.details)) == "portraits":
            return FROM_PORTRAITS
        return super().facts(card)

    def _model_name(self, model: ModelRecord) -> str:
        if model.artifact.hex() in CELEBA_GENERATORS:
            return super()._model_name(model)
        details = dict(model.details)
        return model_label(distinct_name(model.name, model.artifact, details), details.get(VERSION_DETAIL))

    def _credits(self, card: CardContents) -> Iterator[str]:
        inherited = [v2.FAIRFACE_CREDIT] if FROM_PORTRAITS_TERMS in (card.terms or "") else []
        yield from dict.fromkeys((*inherited, *super()._credits(card)))

    def _origin(self, card: CardContents) -> Iterator[str]:
        yield from super()._origin(card)
        if card.terms == FROM_PORTRAITS_TERMS:
            yield "- **Further terms:** not stated, so ask the author before you use the images"
        if card.model_file is not None:
            yield (
                "- **Generator's file:** published. `facechain fetch` gets it with `--include-model`. To see whether it "
                f"gives these images, add `--regenerate --generator {card.model_file}` to `facechain verify` or `audit`. "
                "A match does not rule out a photograph, because a generator can store one."
            )
        for heading, text in privacy_rows(card.model, card.reports, is_for_card=True):
            yield f"- **{heading}:** {self._as_text(text)}"

    def _portrait_facts(self, variety: str | None, /) -> ModelFacts:
        if variety is None:
            return PORTRAITS
        if variety != "studio":
            return replace(PORTRAITS, lineage=(*_TRAINING, _RESTRICTED.format("ImageNet and VGG Face")))
        sex, _, *others = PORTRAITS.biases
        return replace(PORTRAITS, biases=(sex, _SKIN_IN_STUDIO, *_STUDIO_BIASES, *others))

    def _node(self, link: str | None, /) -> str:
        """Return the node's URL for a command line, in double quotes if it needs quoting.

        cmd.exe accepts only double quotes. Single quotes are kept if the URL has a character that a shell
        might expand inside double quotes.
        """
        return re.sub(r"\A'([\w.:/~%+\[\]-]+)'\Z", r'"\1"', super()._node(link), flags=re.ASCII)

    def _offline_check(self, command: str, /) -> Iterable[str]:
        shown, *others = super()._offline_check(command)
        yield shown
        if self.REGENERATE in command:
            yield "This can prove that no image in this folder is a photograph."
        yield from others

    def _is_shown(self, letter: str) -> bool:
        return not is_control(letter)
