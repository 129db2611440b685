"""The texts of a fetched folder's data set card and Croissant file, in the format `facechain-fetched-folder-1`.

The texts must never change, because an audit writes them again to check them.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from facechain.media.dataset.card_contents import ModelFacts

from .v2 import PORTRAITS, Wording2

_SKIN: Final = (
    "Skin tone is the lightness of the skin in the image, so a dark tone can also come out as dim light."
)


class Wording1(Wording2):
    """The wording of version 1, which omits parts of version 2 and describes skin tone differently."""

    NO_LICENSE = None
    REGENERATE = ""
    HAS_PUBLICATION = False

    def _portrait_facts(self, _variety: str | None, /) -> ModelFacts:
        sex, _, _, choice = PORTRAITS.biases
        return replace(PORTRAITS, biases=(sex, _SKIN, choice))

    def _loading(self) -> Iterable[str]:
        return ()

    def _node(self, _link: str | None, /) -> str:
        return super()._node(None)

    def _offline_check(self, _command: str, /) -> Iterable[str]:
        return ()

    def _installation(self) -> Iterable[str]:
        return ()
