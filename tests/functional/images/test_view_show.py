"""A private batch from its producer to a viewer's folder, through a node that cannot read it."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.keys.image_encryption import is_encrypted_image
from facechain.node.keys.keystore import Keystore
from facechain.node.keys.owner_only_files import create_private_file
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import ADMIN, SUBMITTER, keys
from support.commands import Capture, failure, output
from support.pictures import make_picture
from support.submitting import images, serve, submit

(VIEWER,) = keys(1, start=800)


@pytest.fixture
def image_node(monkeypatch: pytest.MonkeyPatch, data_dir: Path, tmp_path: Path) -> Iterator[ApiThread]:
    """A node that holds files and seals a block after each submission, under protocol version 2."""
    thread = serve(monkeypatch, tmp_path / "objects", version=2)
    write_document(data_dir / "genesis.json", GenesisDocument.of(thread.genesis))
    thread.node.blocks_after_submit = 1
    yield thread
    thread.__exit__(None, None, None)


@dataclass(frozen=True, kw_only=True)
class Private:
    """Sam's private batch, and Vera's view key."""

    id: str
    images: Path
    held: Path
    view_key: Path
    out: Path

    def shown(self, subject: str | None = None, *, out: str = "seen") -> list[str]:
        folder = self.out.with_name(out)
        return ["view", "show", subject or self.id, "--view-key", str(self.view_key), "--out", str(folder)]

    def files(self) -> list[Path]:
        """What the node holds."""
        return sorted(self.held.glob("??/*"))


@pytest.fixture
def private(image_node: ApiThread, data_dir: Path, tmp_path: Path, capsys: Capture) -> Private:
    for name, key in (("admin", ADMIN), ("vera", VIEWER)):
        Keystore(data_dir / "keys").add(name, key, None)
    view_key = tmp_path / "vera.pem"
    made = output(capsys, "view", "key", "--out", str(view_key), "--no-passphrase")
    granted = ("--encryption-key", made["encryption_key"], "--key", "admin", "--wait", "1")
    output(capsys, "role", "propose", "viewer", "vera", "--grant", *granted)
    path = images(tmp_path / "images", 3)
    receipt = output(capsys, *submit(path, "--encrypt"))
    assert receipt["objects"] == {"sent": 3}
    return Private(
        id=receipt["batches"][0],
        images=path,
        held=tmp_path / "objects",
        view_key=view_key,
        out=tmp_path / "seen",
    )


def grant(capsys: Capture, private: Private, *more: str) -> str:
    link = output(capsys, "outbox", "receipt", private.id)["link"]
    receipt = output(capsys, "view", "grant", link, "vera", "--key", "sam", "--wait", "1", *more)
    return str(receipt["id"])


def contents(folder: Path) -> list[bytes]:
    return [path.read_bytes() for path in sorted(folder.iterdir())]


def test_a_viewer_sees_what_the_node_cannot_read(private: Private, capsys: Capture) -> None:
    held = [path.read_bytes() for path in private.files()]
    assert len(held) == 3
    assert all(data.startswith(b"FCSEALED") for data in held)
    grant(capsys, private)
    answer = output(capsys, *private.shown())
    assert (answer["images"], answer["missing"], answer["damaged"]) == (3, [], [])
    assert contents(private.out) == contents(private.images)
    assert private.out.stat().st_mode & 0o077 == 0
    link = output(capsys, "outbox", "receipt", private.id)["link"]
    assert output(capsys, *private.shown(link))["images"] == 3, "the same again is no conflict"


def test_one_grant_opens_all_parts(private: Private, tmp_path: Path, capsys: Capture) -> None:
    folder = images(tmp_path / "two-sizes", 2, start=10)
    (folder / "larger.png").write_bytes(make_picture(20, side=48).data)
    receipt = output(capsys, *submit(folder, "--encrypt", "--wait", "1"))
    first, second = receipt["batches"]
    assert "no grant" in failure(capsys, *private.shown(receipt["link"]))[1]
    output(capsys, "view", "grant", receipt["link"], "vera", "--key", "sam", "--wait", "1")
    for subject in (receipt["link"], receipt["batch"], receipt["link"].replace(receipt["batch"], first)):
        assert output(capsys, *private.shown(subject))["images"] == 3
        assert contents(private.out) == contents(folder)
    for part, count in ((first, 2), (second, 1)):
        assert output(capsys, *private.shown(part, out=part))["images"] == count


def test_a_viewer_is_granted_a_batch_whose_first_part_is_erased(private, tmp_path, capsys):
    folder = images(tmp_path / "two-sizes", 1, start=10)
    (folder / "larger.png").write_bytes(make_picture(20, side=48).data)
    link = output(capsys, *submit(folder, "--encrypt", "--wait", "1"))["link"]
    output(capsys, "erase", str(folder / "00000010.png"), "--key", "sam", "--wait", "1")
    output(capsys, "view", "grant", link, "vera", "--key", "sam", "--wait", "1")
    assert output(capsys, *private.shown(link))["removed"] == [0]
    assert contents(private.out) == [(folder / "larger.png").read_bytes()]


def test_one_image_is_found_by_its_hash_and_by_its_file(private: Private, capsys: Capture) -> None:
    grant(capsys, private)
    file = sorted(private.images.iterdir())[1]
    digest = pixel_hash(decode_image(file.read_bytes())).hex()
    for subject in (digest, str(file)):
        assert output(capsys, *private.shown(subject))["files"] == ["00000001.png"]
    assert contents(private.out) == [file.read_bytes()]


def saved_key(capsys: Capture, private: Private) -> str:
    """Grant Vera the batch, and return the file in which she has saved its content key."""
    file = str(private.out.with_name("saved.key"))
    output(capsys, "view", "open", grant(capsys, private), "--view-key", str(private.view_key), "--out", file)
    return file


def second_version(capsys: Capture, private: Private) -> Private:
    (private.images / "added.png").write_bytes(make_picture(30).data)
    receipt = output(capsys, *submit(private.images, "--encrypt", "--replaces", private.id, "--wait", "1"))
    return replace(private, id=receipt["batches"][0])


def test_an_image_of_two_batches_is_taken_from_the_one_that_the_key_opens(private, capsys) -> None:
    second, file = second_version(capsys, private), min(private.images.iterdir())
    assert failure(capsys, *private.shown(str(file)))[0] == 1
    key = saved_key(capsys, second)
    assert output(capsys, *private.shown(str(file)))["batch"] == second.id
    by_key = ("view", "show", str(file), "--content-key", key, "--out", str(private.out))
    assert output(capsys, *by_key)["batch"] == second.id
    assert contents(private.out) == [file.read_bytes()]


def test_a_content_key_is_tested_before_it_is_granted(private, image_node, capsys) -> None:
    own_files = private.files()
    key, second = saved_key(capsys, private), second_version(capsys, private)
    signing = ("vera", "--content-key", key, "--key", "sam", "--wait", "1")
    height = image_node.node.chain.tree.tip.height
    code, error = failure(capsys, "view", "grant", second.id, *signing)
    assert (code, "does not decrypt" in error) == (2, True)
    assert image_node.node.chain.tree.tip.height == height
    for file in own_files[1:]:
        file.unlink()
    assert run(["view", "grant", private.id, *signing]) == 0
    assert "warning" not in capsys.readouterr().err


def test_a_grant_with_a_wrong_key_does_not_hide_one_that_works(
    private, tmp_path, capsys, monkeypatch
) -> None:
    create_private_file(tmp_path / "wrong.key", bytes(range(32)))

    def grant_untested():
        with monkeypatch.context() as patch:
            patch.setattr(ImageFileStore, "get", lambda *_, **__: None)
            signing = ("--content-key", str(tmp_path / "wrong.key"), "--key", "sam", "--wait", "1")
            assert run(["view", "grant", private.id, "vera", *signing]) == 0
        assert "could not be tested" in capsys.readouterr().err

    grant_untested()
    code, error = failure(capsys, *private.shown())
    assert (code, "the key in grant" in error) == (2, True)
    grant(capsys, private)
    grant_untested()
    assert output(capsys, *private.shown())["images"] == 3


def test_who_has_no_grant_sees_nothing(private: Private, image_node: ApiThread, capsys: Capture) -> None:
    code, error = failure(capsys, *private.shown())
    assert (code, "no grant for batch" in error) == (1, True)
    last = len(image_node.node.chain.tree.active)
    grant(capsys, private, "--until", str(last))
    assert output(capsys, *private.shown())["images"] == 3
    image_node.seal()
    code, error = failure(capsys, *private.shown(out="late"))
    assert (code, f"ended at block {last}, so it is not valid" in error) == (5, True)
    assert not private.out.with_name("late").exists()


def test_what_a_node_lost_is_told_and_goes_up_again(private: Private, capsys: Capture) -> None:
    grant(capsys, private)
    first, second, _ = private.files()
    first.write_bytes(first.read_bytes()[:-1])
    second.unlink()
    assert run([*private.shown(), "--json"]) == 1
    answer = json.loads(capsys.readouterr().out)
    assert (answer["images"], len(answer["missing"]), answer["damaged"]) == (1, 2, [])
    assert output(capsys, *submit(private.images, "--encrypt"))["resubmission"]
    assert output(capsys, *private.shown())["images"] == 3


def test_a_node_that_sends_other_files_is_found_out(
    private: Private, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    grant(capsys, private)
    (first, one), (second, other), (third, _) = ((path.name, path.read_bytes()) for path in private.files())
    sent = {first: other, second: one, third: one[:-1]}
    monkeypatch.setattr(ImageFileStore, "get", lambda _, digest, **__: sent[digest.hex()])
    assert run([*private.shown(), "--json"]) == 2
    out, err = capsys.readouterr()
    assert (json.loads(out)["images"], json.loads(out)["damaged"]) == (0, [0, 1, 2])
    assert "file does not match the registered hash" in err


def test_the_author_opens_the_batch_and_others_do_not(private: Private, capsys: Capture) -> None:
    own = ["view", "show", private.id, "--out", str(private.out)]
    assert output(capsys, *own, "--key", "sam")["images"] == 3
    code, error = failure(capsys, *own, "--key", "vera")
    assert (code, "was registered by another key" in error) == (5, True)
    assert failure(capsys, *own)[0] == 3


def test_a_private_batch_that_is_not_encrypted_stays_at_home(
    private: Private, tmp_path: Path, capsys: Capture
) -> None:
    path = images(tmp_path / "others", 1, start=10)
    receipt = output(capsys, *submit(path, "--private"))
    assert receipt["objects"] == {"sent": 0, "skipped": "a private batch"}
    batch = receipt["batches"][0]
    code, error = failure(capsys, "view", "grant", batch, "vera", "--key", "sam")
    assert (code, "the node has no encrypted images of batch" in error) == (1, True)
    assert len(private.files()) == 3


def test_programs_submit_encrypted_images(image_node: ApiThread, data_dir: Path, tmp_path: Path) -> None:
    with NodeClient() as client:
        receipt = client.submit([make_picture(7).data], key=SUBMITTER, encrypt=True)
    assert receipt.objects == {"sent": 1}
    (held,) = (tmp_path / "objects").glob("??/*")
    assert is_encrypted_image(held.read_bytes())
