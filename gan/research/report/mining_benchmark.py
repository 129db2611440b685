"""Formats the results of a mining benchmark for the report. The caller runs the benchmark.

They are compared with the mining time of 1 h 14 min in the PPSA-GAN paper that this project implements.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.display import counted, duration_text

PAPER_IMAGES: Final = 202_599
PAPER_SECONDS: Final = 74 * 60
PAPER_ZERO_DIGITS: Final = 4
HEX: Final = 16


@dataclass(frozen=True, slots=True, kw_only=True)
class MinedBlocks:
    """The results of mining a short chain of headers as a benchmark for the report."""

    zero_digits: int
    """The difficulty: the number of leading zero hex digits that each block hash needed."""
    hashes: int
    """Total number of hashes that were tried."""
    block_seconds: tuple[float, ...]
    """The wall-clock time for each block, in order."""
    processor_seconds: float
    """Total CPU time of the nonce search. Unlike wall-clock time, it omits time spent on other programs."""
    images_per_statement: int
    """Maximum number of images that one batch statement can register."""
    searcher: str
    """A description of the mining backend and the number of cores that it used."""

    @property
    def seconds(self) -> float:
        """Total wall-clock time for all blocks."""
        return sum(self.block_seconds)

    @property
    def hashes_per_second(self) -> float:
        """The mean hash rate per second of CPU time."""
        return self.hashes / max(self.processor_seconds, 1e-9)


def rows(mined: MinedBlocks, *, statements: int, heights: Sequence[int]) -> tuple[tuple[str, str], ...]:
    """Return the rows of the report's mining table as (name, text).

    Args:
        mined: the benchmark's results.
        statements: how many statements register the report's batch of images or record the steps that made
            it. 0 if there is no batch.
        heights: the heights of the blocks that contain these statements.
    """
    rate = mined.hashes_per_second
    expected = HEX**mined.zero_digits
    paper_hashes = PAPER_IMAGES * HEX**PAPER_ZERO_DIGITS
    slowest = max(mined.block_seconds) * 1000
    lines = [
        ("mining backend", mined.searcher),
        (
            "difficulty",
            f"{mined.zero_digits} leading zero hex digits, or {expected:,} hashes per block on average",
        ),
        ("blocks mined for this report", f"{len(mined.block_seconds)}, each building on the previous one"),
        ("hashes", f"{mined.hashes:,} in total, {mined.hashes / len(mined.block_seconds):,.0f} per block"),
        (
            "time",
            f"{mined.seconds:.2f} s in total, {mined.seconds * 1000 / len(mined.block_seconds):.1f} ms per block (slowest: {slowest:.0f} ms)",
        ),
        ("hash rate", f"{rate / 1e6:.2f} million hashes per second of processor time"),
    ]
    if statements:
        where = f", included in {_heights(heights)}" if heights else ", not on a chain yet"
        lines.append(("this batch", f"{counted(statements, 'statement')}{where}"))
    lines += [
        (
            "202,599 images, one block each (as in the paper)",
            f"{paper_hashes:.3g} hashes, which would take {duration_text(paper_hashes / rate)} at the rate above",
        ),
        (
            "202,599 images in one batch (as in facechain)",
            f"{-(-PAPER_IMAGES // mined.images_per_statement)} statements of up to {mined.images_per_statement:,} images each",
        ),
        (
            "hash rate needed for the paper's 1 h 14 min",
            f"{paper_hashes / PAPER_SECONDS / 1e6:.2f} million hashes per second, although the paper also says that a subset was mined",
        ),
    ]
    return tuple(lines)


def _heights(heights: Sequence[int]) -> str:
    known = sorted(set(heights))
    if len(known) == 1:
        return f"block {known[0]}"
    return f"{len(known)} blocks, {known[0]} to {known[-1]}"
