"""Small reads in groups: in the executor, or by the loop itself once answers are quick."""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from facechain.node.api.base import batched_store_reads
from facechain.node.api.base.batched_store_reads import GroupedReads

QUICK_BEFORE = 4


class Reader:
    """Answers with the question's double, and notes which thread read how many questions."""

    def __init__(self) -> None:
        self.reads: list[tuple[bool, int]] = []
        """By the loop's thread; questions."""
        self.loop_thread = threading.get_ident()

    def __call__(self, questions: Sequence[int]) -> list[int | Exception]:
        self.reads.append((threading.get_ident() == self.loop_thread, len(questions)))
        if 13 in questions:
            raise OSError("no disk")
        return [ValueError("odd") if question % 2 else 2 * question for question in questions]


@pytest.fixture
def reader(monkeypatch: pytest.MonkeyPatch) -> Reader:
    monkeypatch.setattr(batched_store_reads, "QUICK_BEFORE", QUICK_BEFORE)
    monkeypatch.setattr(batched_store_reads, "QUICK_SECONDS", 1.0)
    return Reader()


@pytest.fixture
def reads(reader: Reader) -> Iterator[GroupedReads[int, int]]:
    with ThreadPoolExecutor(1) as executor:
        yield GroupedReads(executor, reader)


async def test_questions_of_one_turn_are_read_together(reader: Reader, reads: GroupedReads[int, int]) -> None:
    assert await asyncio.gather(*(reads.ask(number) for number in (0, 2, 4))) == [0, 4, 8]
    assert reader.reads == [(False, 3)]


async def test_the_loop_reads_once_many_answers_were_quick(
    reader: Reader, reads: GroupedReads[int, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(QUICK_BEFORE + 1):
        assert await reads.ask(2) == 4
    assert [by_loop for by_loop, _ in reader.reads] == [False] * QUICK_BEFORE + [True]
    monkeypatch.setattr(batched_store_reads, "QUICK_SECONDS", 0.0)
    await reads.ask(2)
    await reads.ask(2)
    assert [by_loop for by_loop, _ in reader.reads[-2:]] == [True, False], "one slow answer is enough"


async def test_after_a_change_the_executor_reads_again(reader: Reader, reads: GroupedReads[int, int]) -> None:
    await asyncio.gather(*(reads.ask(0) for _ in range(QUICK_BEFORE)))
    reads.expect_slow()
    await reads.ask(0)
    assert reader.reads == [(False, QUICK_BEFORE), (False, 1)]


@pytest.mark.parametrize("answered", [0, QUICK_BEFORE])
async def test_errors_reach_those_who_asked(reads: GroupedReads[int, int], answered: int) -> None:
    await asyncio.gather(*(reads.ask(0) for _ in range(answered)))
    odd, even = await asyncio.gather(reads.ask(1), reads.ask(2), return_exceptions=True)
    assert (type(odd), even) == (ValueError, 4)
    with pytest.raises(OSError, match="no disk"):
        await reads.ask(13)
    assert await reads.ask(2) == 4
