"""Names the kinds of private things that facechain publishes only if their author asks for exactly that.

The command's `--disclose KIND`, Python's `disclose=[...]` and the HTTP parameter `disclose` all take these values.
`client.submitting.gate` has the check for each.
"""

from collections.abc import Iterable
from enum import StrEnum


class Disclosure(StrEnum):
    """Something private that an author may choose to make public."""

    CROPS = "crops"
    """Faces from `facechain crop`."""
    WITHHELD = "withheld"
    """Images that were submitted as unpublished, private or encrypted."""
    PROMPTS = "prompts"
    """Prompts and workflows in the metadata of published files."""
    METADATA = "metadata"
    """Positions, cameras' owners and serial numbers, contact details and previews of other images."""
    SEED = "seed"
    """The images of a private batch whose seed can be guessed or is public."""
    PREVIEWS = "previews"
    """Small copies of unpublished images, for a node that is not the author's own."""
    UNFILTERED = "unfiltered"
    """Faces, or a generator, that may reveal the real people on whom it was trained."""
    MEASUREMENTS = "measurements"
    """A private run's evaluations and privacy reports, which its ε does not cover."""


def read_disclosures(given: Iterable[str] | str) -> frozenset[Disclosure]:
    """Parse the names of kinds, of which one text may list several with commas. Raise ValueError for an unknown one."""
    texts = [given] if isinstance(given, str) else given
    names = {name.strip() for text in texts for name in text.split(",")} - {""}
    if unknown := names.difference(Disclosure):
        raise ValueError(f"{min(unknown)[:40]!r} cannot be disclosed; the kinds are {', '.join(Disclosure)}")
    return frozenset(map(Disclosure, names))
