"""The pieces from peers take bounded space, and never destroy what a client uploads."""

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import RecordedFile
from facechain.node.image_store.exchange.sets.unfinished import UNFINISHED_MAX, UnfinishedFiles
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.sync.set_download import FilePiece

BATCH = bytes([1]) * 32


@pytest.fixture
def attached(tmp_path):
    uploads = UploadedFiles(tmp_path)
    uploads.open()
    return uploads.attached


def send(unfinished, attached, peer, digest, data):
    piece = FilePiece(digest=digest, size_bytes=1_000, offset=0, data=data)
    is_accepted = unfinished.accept_piece(peer, BATCH, piece)
    if is_accepted:
        attached.add_piece(BATCH, RecordedFile(digest=digest, size_bytes=1_000), 0, data, from_peer=True)
    return is_accepted


def test_smallest_files_go_when_too_many_are_unfinished(attached):
    unfinished = UnfinishedFiles(attached)
    send(unfinished, attached, 1, sha256(b"honest"), bytes(500))
    for number in range(3 * UNFINISHED_MAX):
        send(unfinished, attached, 2, sha256(b"%d" % number), bytes(10))
    assert len(list(attached.root.rglob("*.part"))) == UNFINISHED_MAX
    assert unfinished.offset_for(3, BATCH, sha256(b"honest")) == 500


def test_peer_does_not_disturb_an_upload(attached):
    file = RecordedFile.of(b"0123456789")
    attached.add_piece(BATCH, file, 0, b"01234")
    assert not send(UnfinishedFiles(attached), attached, 1, file.digest, b"wrong")
    attached.add_piece(BATCH, file, 5, b"56789")
    assert attached.get(BATCH, file.digest) == b"0123456789"


def test_batch_keeps_a_file_that_it_is_to_take_from_itself(attached):
    attached.write(BATCH, {sha256(b"table"): b"table"})
    assert attached.share(BATCH, BATCH, sha256(b"table"))
    assert attached.get(BATCH, sha256(b"table")) == b"table"
