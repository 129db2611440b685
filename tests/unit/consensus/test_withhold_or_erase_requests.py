"""How much of a batch is public, and how a request to erase its files is written and read."""

import pytest

from facechain.consensus.payloads import Cancel, Checkpoint
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState, Publication

BATCH = bytes(range(32))


def test_the_header_and_the_model_decide_how_much_is_public():
    withheld = [("files", "unpublished")]
    found = [
        Publication.of(public=False, model_details=withheld),
        Publication.of(public=True, model_details=withheld),
        Publication.of(public=True, model_details=[("files", "many")]),
    ]
    assert found == [Publication.PRIVATE, Publication.UNPUBLISHED, Publication.PUBLISHED]
    assert [item.openness for item in found] == [0, 1, 2]


def test_nodes_pass_on_only_published_and_private_files():
    assert {state for state in FileState if not state.is_withheld} == {FileState.PUBLISHED, FileState.PRIVATE}


@pytest.mark.parametrize("record, end", [(None, ""), (0, " 0"), (12, " 12")])
def test_a_request_is_read_as_it_was_written(record, end):
    request = Erasure(batch=BATCH, record=record)
    assert request.payload() == Cancel(note=f"facechain-erase/1 {BATCH.hex()}{end}")
    assert Erasure.read(request.payload()) == request


def test_other_notes_and_payloads_are_no_requests():
    assert Erasure.read(Cancel(note=f"facechain-erase/1 {BATCH.hex()} 01")) is None
    assert Erasure.read(Checkpoint(height=1, block_hash=BATCH)) is None
