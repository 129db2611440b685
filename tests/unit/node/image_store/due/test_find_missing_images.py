"""Which images of a chain are missing, and which fetched ones have to go."""

from pathlib import Path

import pytest

from facechain.consensus.payloads import Retract
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.due import find_missing_images
from facechain.node.image_store.due.contents import SetContents
from facechain.node.image_store.due.find_missing_images import MissingImages
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.hashed_files import HashedFiles
from facechain.node.image_store.storage.operator_hidden import hide
from facechain.node.index.pruned_body import PrunedBody
from facechain.node.store.memory import MemoryStore
from facechain.node.store.schema import Table
from support.chain import SUBMITTER, ChainBuilder, make_genesis
from support.gossip import FAR_FUTURE_MS
from support.whole_steps import accept_block


class Place:
    """A chain in memory, and folders with some of its images."""

    def __init__(self, root):
        self.builder = ChainBuilder(make_genesis())
        self.chain = ActiveChain.open(MemoryStore.open(), self.builder.genesis)
        self.hidden = root / "hidden"
        self.folders = ImageFolders.at(root, fetched_bytes=10_000, hidden=self.hidden)
        self.missing = MissingImages(self.chain, self.folders)

    def batch(self, count, **fields):
        made = self.builder.batch(count=count, **fields)
        return made, made.decode_payload().records.file_hashes()

    def mine(self, *statements, **where):
        block = self.builder.mine(statements, **where)
        accept_block(self.chain, block, now_ms=FAR_FUTURE_MS)
        return block

    def fetch(self, *files, time_s=1):
        assert self.folders.fetched.keep(dict.fromkeys(files, b"x"), time_s)

    def names(self, height):
        return [name for item in self.missing.at(height) for name in item.missing.values()]


@pytest.fixture
def place(tmp_path):
    return Place(tmp_path)


def test_images_of_public_batches_are_missing_until_they_are_here(place, monkeypatch):
    monkeypatch.setattr(find_missing_images, "MAX_FILES_LISTED", 4)
    (first, files), (second, others) = place.batch(3, name="a"), place.batch(3, name="b")
    block = place.mine(first, second)
    place.mine()
    place.folders.uploaded.write(files[0], b"x")
    place.fetch(files[1])
    place.missing.refuse(others[2])
    found, below = place.missing.newest(1, 2)
    assert below == 0
    assert [(item.start, dict(item.missing)) for item in found] == [
        (0, {2: files[2], 3: others[0]}),
        (4, {0: others[1]}),
    ]
    assert {(item.block_hash, item.height) for item in found} == {(block.hash, 1)}
    assert place.missing.newest(2, 2) == ((), 1)
    assert place.missing.at(9) == ()


def test_what_the_operator_hides_is_not_fetched(place):
    batch, files = place.batch(2)
    place.mine(batch)
    hide(place.hidden, files[0])
    assert place.names(1) == files[1:]
    assert [place.missing.one(name) is None for name in files] == [True, False]


@pytest.mark.parametrize("is_pruned", [False, True])
def test_what_was_withdrawn_goes_and_is_not_asked_for(place, is_pruned):
    batch, files = place.batch(3)
    block = place.mine(batch)
    place.fetch(*files, time_s=block.header.time_ms // 1_000)
    if is_pruned:
        kept = PrunedBody.of(block.body).encode()
        place.chain.store.transact(lambda writer: writer.put(Table.PRUNED, block.hash, kept))
        place.chain.store.transact(lambda writer: writer.delete(Table.BODIES, block.hash))
        place.chain.pruned_below = 2
    for record, left in ((1, [True, False, True]), (None, [False] * 3)):
        retract = Retract(target=batch.id, record=record, reason="")
        place.mine(place.builder.statement(SUBMITTER, retract))
        assert place.missing.withdraw([retract]) == [1]
        assert place.names(1) == []
        assert [name in place.folders for name in files] == left
        assert (place.missing.one(files[2]) is not None) == left[2]
    assert place.missing.withdraw([Retract(target=bytes(32), record=None, reason="")]) == []


def test_after_a_reorganisation_only_images_that_are_registered_or_wait_stay(place):
    (back, kept), (gone, lost), (waits, waiting) = (place.batch(1, name=name) for name in "abc")
    left = place.mine(back, gone, waits)
    place.fetch(*lost, *kept, *waiting)
    fork = place.builder.genesis_block
    side = place.builder.mine([back], parent=fork)
    accept_block(place.chain, side, now_ms=FAR_FUTURE_MS)
    place.mine(parent=side)
    place.missing.forget([left], [waits])
    assert [name in place.folders for name in (*lost, *kept, *waiting)] == [False, True, True]


def test_withdrawn_and_hidden_uploads_are_not_reported_as_lost(place):
    batch, files = place.batch(3)
    place.mine(batch)
    place.mine(place.builder.statement(SUBMITTER, Retract(target=batch.id, record=0, reason="")))
    hide(place.hidden, files[1])
    uploaded = place.folders.uploaded
    uploaded.open()
    for name in files:
        uploaded.write(name, b"x")
        Path(uploaded.path(name)).unlink()
    list(uploaded.survey())
    assert (uploaded.listed.lost_count, list(SetContents(place.chain, place.folders).lost_images())) == (
        3,
        [files[2:]],
    )


def test_single_withdrawals_look_only_for_their_own_files(place, monkeypatch):
    batch, files = place.batch(40)
    place.mine(batch)
    place.fetch(*files)
    sought, among = [], HashedFiles.among
    monkeypatch.setattr(HashedFiles, "among", lambda self, names: sought.extend(names) or among(self, names))
    for first in (0, 10, 20):
        retracts = [Retract(target=batch.id, record=first + number, reason="") for number in range(10)]
        place.mine(*(place.builder.statement(SUBMITTER, retract) for retract in retracts))
        assert place.missing.withdraw(retracts) == [1]
    assert sorted(sought) == sorted(files[:30])
    assert [name for name in files if name in place.folders] == files[30:]
