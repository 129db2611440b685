"""Images that peers ask for: how many a peer gets in a time."""

from facechain.consensus.base.hashing import sha256
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.exchange import serving
from facechain.node.image_store.exchange.serving import ImageServer
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide
from facechain.node.wire.messages import GetFiles, GetHeldFiles


async def test_a_peer_that_had_its_share_is_told_that_there_is_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "FILE_BURST_BYTES", 10)
    monkeypatch.setattr(serving, "FILE_BYTES_PER_SECOND", 0)
    folders = ImageFolders.at(tmp_path, fetched_bytes=0)
    data = b"eleven bytes"
    folders.uploaded.write(sha256(data), data)
    server, question = ImageServer(folders, lambda _: None), GetFiles(files=(sha256(data),), start=0)
    answers = [(await server.files(peer, question)).files for peer in (1, 1, 2)]
    assert answers == [question.files, (), question.files]
    server.on_disconnected(1)
    assert (await server.files(1, question)).files == question.files


def test_an_allowance_comes_back_with_time():
    allowance = TokenBucket(100, 10, 0.0)
    assert allowance.has_left(0.0)
    allowance.spend(150)
    assert [allowance.has_left(now) for now in (0.0, 5.0, 5.1)] == [False, False, True]
    allowance.spend(1)
    assert allowance.has_left(1e9)
    allowance.spend(100)
    assert not allowance.has_left(1e9)


async def test_without_folders_or_the_block_there_are_no_images(tmp_path):
    folders = ImageFolders.at(tmp_path, fetched_bytes=0)
    question = GetHeldFiles(block_hash=bytes(32), start=0)
    for server in (ImageServer(None, lambda _: None), ImageServer(folders, lambda _: None)):
        assert (await server.held_files(question)).held == b""
        assert (await server.files(1, GetFiles(files=(), start=0))).files == ()


async def test_what_the_operator_hides_is_neither_offered_nor_given(tmp_path):
    folders = ImageFolders.at(tmp_path, fetched_bytes=0, hidden=tmp_path / "hidden")
    names = [sha256(data) for data in (b"one", b"two")]
    for name, data in zip(names, (b"one", b"two"), strict=True):
        folders.uploaded.write(name, data)
    hide(tmp_path / "hidden", names[0])
    assert folders.held(names) == [1]
    answer = await ImageServer(folders, lambda _: None).files(1, GetFiles(files=tuple(names), start=0))
    assert answer.files == (names[1],)


async def test_a_file_that_cannot_be_read_is_none_for_a_peer(tmp_path):
    folders = ImageFolders.at(tmp_path, fetched_bytes=0)
    (tmp_path / "00" / bytes(32).hex()).mkdir(parents=True)
    answer = await ImageServer(folders, lambda _: None).files(1, GetFiles(files=(bytes(32),), start=0))
    assert answer.files == ()


async def test_a_file_beyond_the_limit_of_the_wire_is_not_offered(tmp_path, monkeypatch):
    """A peer would ban this node for it."""
    folders = ImageFolders.at(tmp_path, fetched_bytes=0)
    files = [bytes(serving.MAX_FILE_BYTES + 1), bytes(serving.MAX_FILE_BYTES)]
    names = tuple(map(sha256, files))
    for name, data in zip(names, files, strict=True):
        folders.uploaded.write(name, data)
    server = ImageServer(folders, lambda _: None)
    monkeypatch.setattr(server, "_files_of", lambda _: (names, frozenset()))
    assert (await server.held_files(GetHeldFiles(block_hash=bytes(32), start=0))).held == serving.set_bits(
        [1]
    )
    assert (await server.files(1, GetFiles(files=names, start=0))).files == names[1:]
    folders.uploaded.remove(names)
    assert (await server.files(1, GetFiles(files=names[1:], start=1))).files == ()
