"""List the results of the PPSA-GAN paper that this project implements, to compare them with facechain's report.

Each figure and table is listed with the report section that reproduces it, or with the reason why none can.

The paper is Ul Ghani et al. 2024 (doi:10.1016/j.jksuci.2024.102036). Its figures 1 to 3 and tables 1 and 2
describe the method and report no result.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

BY_SUBJECT: Final = "by subject"


@dataclass(frozen=True, slots=True, kw_only=True)
class ChecklistItem:
    """One figure, table or claim of the PPSA-GAN paper that this project implements."""

    number: str
    """The number of the figure, table or section in the PPSA-GAN paper.

    A claim that has no single place in that paper gets the placeholder `BY_SUBJECT`.
    """
    subject: str
    section: str
    """Id of the section of facechain's report that reproduces this item of the PPSA-GAN paper. Empty if none can."""
    part: str
    """The optional measurement, such as "speed", that is needed to reproduce this item of the PPSA-GAN paper.

    It is a key of `PARTS`, or empty if the item cannot be reproduced.
    """
    remark: str = ""
    """A note on how facechain's result differs from this item of the PPSA-GAN paper, or on why it has none."""


PARTS: Final = {
    **dict.fromkeys(("claims", "others"), ""),
    **dict.fromkeys(("samples", "losses", "cost"), "facechain train"),
    **dict.fromkeys(
        ("distances", "inception", "pixels", "levels", "matrix", "roc", "speed", "codec"),
        "facechain evaluate",
    ),
    **dict.fromkeys(("clustering", "scatter", "medoids", "sizes", "expression"), "facechain produce"),
    **dict.fromkeys(("beside", "mining"), "facechain report"),
    **dict.fromkeys(("sheet", "trail"), "facechain submit"),
    "ablation": "facechain ablation",
    "privacy": "facechain privacy-report",
}
"""Maps each optional part of the report to the command that produces its data. `ReportAdvice` adds the arguments."""

CHECKLIST: Final = (
    ChecklistItem(
        number="figure 4",
        subject="training faces",
        section="faces",
        part="beside",
        remark="photographs of real people, shown next to generated faces only if the operator asks for them",
    ),
    ChecklistItem(number="figure 5", subject="training loss curves", section="training", part="losses"),
    ChecklistItem(number="figure 6", subject="grid of generated faces", section="faces", part="samples"),
    ChecklistItem(number="figure 7", subject="ROC curve, area .991", section="discriminator", part="roc"),
    ChecklistItem(
        number="figure 8",
        subject="confusion matrix of the discriminator",
        section="discriminator",
        part="matrix",
        remark="the paper's matrix adds up to 202,599, as if no image were generated",
    ),
    ChecklistItem(
        number="figure 9", subject="scatter plot of the clusters", section="clusters", part="scatter"
    ),
    ChecklistItem(
        number="figure 10",
        subject="blocks with their height, hash and faces",
        section="ledger",
        part="sheet",
        remark="also shown on the explorer's block page",
    ),
    ChecklistItem(
        number="figure 11",
        subject="one image with its provenance on the chain",
        section="ledger",
        part="trail",
        remark="also shown on the explorer's image page; facechain audit checks it",
    ),
    ChecklistItem(number="figure 12", subject="histograms of colour levels", section="pixels", part="levels"),
    ChecklistItem(number="table 3", subject="FID and Inception score", section="measured", part="inception"),
    ChecklistItem(
        number="table 3",
        subject="comparison with other models (StyleGAN 44.11, ProGAN 45.42)",
        section="others",
        part="others",
        remark="published figures are quoted with their sources; only this run was measured",
    ),
    ChecklistItem(
        number="table 4",
        subject="accuracy, precision, recall and F1",
        section="discriminator",
        part="matrix",
        remark="all computed from the same confusion matrix",
    ),
    ChecklistItem(
        number="table 5", subject="training: 30 epochs, 8 h 27 min", section="training", part="cost"
    ),
    ChecklistItem(
        number="table 5",
        subject="reconstruction error, MSE .0037",
        section="",
        part="",
        remark="the images of an unconditional generator have no corresponding originals",
    ),
    ChecklistItem(
        number="table 5",
        subject="time per image, 24.8 ms",
        section="speed",
        part="speed",
        remark="measured for several batch sizes",
    ),
    ChecklistItem(
        number="table 5",
        subject="times to encode and decode, 11.6 and 18.2 ms",
        section="speed",
        part="codec",
        remark="the method has no encoder, so the times for PNG coding and the commitment are shown instead",
    ),
    ChecklistItem(
        number="table 5",
        subject="clustering of 202,599 images, 32 min",
        section="clusters",
        part="clustering",
        remark="measured by clustering the batch again",
    ),
    ChecklistItem(
        number="table 5",
        subject="mining with four leading zeros, 1 h 14 min",
        section="mining",
        part="mining",
        remark="hash rate, difficulty, number of blocks and time, measured on this machine",
    ),
    ChecklistItem(number="table 6", subject="moments of the histograms", section="pixels", part="pixels"),
    ChecklistItem(
        number="table 7",
        subject="entropy",
        section="pixels",
        part="pixels",
        remark="effect sizes with intervals instead of p-values",
    ),
    ChecklistItem(number="table 8", subject="UACI", section="pixels", part="pixels"),
    ChecklistItem(
        number="section 4.3",
        subject="representative faces of the clusters",
        section="clusters",
        part="medoids",
    ),
    ChecklistItem(number="section 4.3", subject="cluster sizes", section="clusters", part="sizes"),
    ChecklistItem(
        number="section 6",
        subject="ablation, described only in the text",
        section="ablation",
        part="ablation",
        remark="each variant is trained with several seeds",
    ),
    ChecklistItem(number=BY_SUBJECT, subject="privacy, anonymity", section="privacy", part="privacy"),
    ChecklistItem(
        number="section 3.1.5",
        subject="seven expressions",
        section="expression",
        part="expression",
        remark="the share of each expression as predicted by a classifier; accuracy cannot be measured without labels",
    ),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChecklistStatus:
    """One figure, table or claim of the PPSA-GAN paper, and whether facechain's report reproduces it."""

    item: ChecklistItem
    state: str
    """Whether facechain's report reproduces this item of the PPSA-GAN paper.

    It is `here` if the report does, `not measured` if the data for it is missing, and `cannot be answered` if
    the item cannot be reproduced.
    """
    how: str
    """The command to run if the report lacks the data to reproduce this item of the PPSA-GAN paper."""


def answers(present: frozenset[str], how: Mapping[str, str] = PARTS) -> tuple[ChecklistStatus, ...]:
    """Return, for each figure and table of the PPSA-GAN paper, whether this report reproduces it.

    `present` names the optional parts of the report, such as "speed", for which there is data. `how` says how to get
    each part, and a part that it lacks is left out.
    """
    return tuple(_answer(item, present, how) for item in CHECKLIST if not item.part or item.part in how)


def _answer(item: ChecklistItem, present: frozenset[str], how: Mapping[str, str]) -> ChecklistStatus:
    if not item.part:
        return ChecklistStatus(item=item, state="cannot be answered", how="")
    if item.part in present:
        return ChecklistStatus(item=item, state="here", how="")
    return ChecklistStatus(item=item, state="not measured", how=how[item.part])
