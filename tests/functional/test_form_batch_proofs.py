"""The form takes a batch's proof file, and the form and an image's page say what this node regenerated."""

import html
import io
import re
import shlex
from dataclasses import replace
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.consensus.payloads import Retract
from facechain.node.explorer import thumbnails
from support.api import write_objects
from support.api_thread import ApiThread
from support.chain import make_genesis
from support.pictures import describe
from support.portrait_batches import checkpoint, encoded, photograph, portrait, put, register

PYTHON_VALUE = re.compile(
    r"\(\d+, '|\bb'|\bNone\b(?!;| found| among)|\bTrue\b|\bFalse\b|<class|object at 0x|[a-z]Error\b|\['|\{'|\\x"
)


def get(node, path, request=None):
    try:
        with urlopen(request or node.url + path) as answer:
            return answer.read()
    except HTTPError as error:
        with error:
            return error.read()


def send(node, **files):
    head = '--cut\r\nContent-Disposition: form-data; name="{}"; filename="file"\r\n\r\n'
    body = b"".join(head.format(name).encode() + data + b"\r\n" for name, data in files.items())
    kind = {"Content-Type": "multipart/form-data; boundary=cut"}
    page = get(node, "", Request(f"{node.url}/detect", body + b"--cut--\r\n", kind)).decode()
    assert not PYTHON_VALUE.findall(text_of(page)), text_of(page)
    return page


def text_of(page):
    return " ".join(html.unescape(re.sub("<[^>]*>", "", page)).split())


def found(page, name):
    return re.findall(f'data-{name}="([a-z-]+)"', page)


def commands(page):
    return [shlex.split(text_of(line))[1:] for line in re.findall(r'<p class="command">(.*?)</p>', page)]


def fetch(node, batch, folder):
    checkpoint(node)
    assert (
        run(["fetch", (batch.group if len(batch.parts) > 1 else batch.parts[0]).hex(), "--out", str(folder)])
        == 0
    )
    return (folder / "batch.fcproof").read_bytes()


def test_batch_proof_alone_and_with_an_image_in_either_field(keeper, tmp_path):
    batch = register(keeper, tmp_path / "batch", 4, parts=2)
    proof = fetch(keeper, batch, tmp_path / "set")
    for page in (send(keeper, image=proof), send(keeper, proof=proof)):
        assert found(page, "proof") == ["verified"]
        assert "a batch of 4 images" in page
    copy = encoded(Image.open(io.BytesIO(portrait(3))), "BMP")
    for page in (send(keeper, image=portrait(3), proof=proof), send(keeper, image=proof, proof=copy)):
        assert (found(page, "proof"), found(page, "regenerated")) == (["verified"], ["same"])
        assert "Your image is number 00000003" in page
    names = {"FOLDER": "set", "PROOF": "set/batch.fcproof", "IMAGE": "set/images/00000003.png"}
    assert [words[0] for words in commands(page)] == ["verify", "audit"]
    for words in commands(page):
        assert "--regenerate" in words
        assert run([str(tmp_path / names[word]) if word in names else word for word in words]) == 0
    page = send(keeper, image=photograph(), proof=proof)
    assert (found(page, "proof"), found(page, "regenerated")) == (["failed"], [])
    assert "Your image is not in the batch" in page
    assert "neither file is an image" in send(keeper, image=proof, proof=proof).lower()

    put(keeper, Retract(target=batch.parts[0], record=1, reason="flawed"))
    newer = fetch(keeper, batch, tmp_path / "newer")
    assert found(send(keeper, image=portrait(1), proof=newer), "proof") == ["withdrawn"]
    assert "It lists 1 image as withdrawn" in send(keeper, image=newer)
    put(keeper, Retract(target=batch.model, record=None, reason="<b>flawed"))
    page = send(keeper, image=proof)
    assert "valid, but out of date" in page
    assert "&lt;b&gt;flawed" in page


def test_unusable_files_are_explained_in_words(keeper, tmp_path):
    proof = fetch(keeper, register(keeper, tmp_path / "batch", 2), tmp_path / "set")
    (part,) = BatchEvidence.decode(proof).parts
    for data, verdict in (
        (proof[:-9], "no-proof"),
        (proof[:8], "no-proof"),
        (proof[:10] + b"\x91\x95\xc0\xc3\x01\xa1a\x80", "no-proof"),
        (proof[:9] + b"\2" + proof[10:], "newer"),
        (BatchEvidence(parts=(replace(part, seed=bytes(32)),)).encode(), "failed"),
        (BatchEvidence(parts=(part, part)).encode(), "failed"),
    ):
        assert found(send(keeper, image=data), "proof") == [verdict]
    for data in (
        b"text",
        portrait(0)[:60],
        portrait(0)[:900],
        photograph("JPEG")[:30],
        b"GIF89a",
        b"II*\0ab",
    ):
        assert "cannot be read as an image" in send(keeper, image=data)
    with ApiThread(make_genesis(name="other")) as other:
        for data in (proof, part.evidence.encode()):
            assert "The proof is not for this network" in send(other, image=data)


def test_proof_of_blocks_that_the_node_lacks_needs_a_checkpoint(keeper, tmp_path):
    (part,) = BatchEvidence.decode(fetch(keeper, register(keeper, tmp_path / "a", 1), tmp_path / "b")).parts
    final, pending = (
        BatchEvidence(parts=(replace(part, evidence=replace(part.evidence, links=links)),)).encode()
        for links in (part.evidence.links, ())
    )
    assert found(send(keeper, image=pending), "proof") == ["verified"]
    with ApiThread(keeper.genesis) as behind:
        assert [found(send(behind, image=data), "proof") for data in (final, pending)] == [
            ["verified"],
            ["unvouched"],
        ]


@pytest.mark.parametrize("has_files", [True, False])
def test_image_page_offers_the_image_that_its_proof_is_about(keeper, tmp_path, has_files):
    batch = register(keeper, tmp_path / "batch", 1)
    if has_files:
        write_objects(tmp_path / "objects", (describe(portrait(0)),))
    checkpoint(keeper)
    path = f"/image/{batch.records[0].pixel_hash.hex()}"
    page = get(keeper, path).decode()
    assert found(page, "regenerated") == ["same"]
    assert "claim alone" not in page
    for name, link in zip(("image", "proof"), re.findall(r'href="\.\.([^"]+)" download', page), strict=True):
        (tmp_path / name).write_bytes(get(keeper, html.unescape(link)))
    assert run(["verify", str(tmp_path / "image"), str(tmp_path / "proof")]) == 0
    assert (tmp_path / "image").read_bytes() == portrait(0)
    put(keeper, Retract(target=batch.parts[0], record=0, reason="flawed"))
    for page in (get(keeper, path).decode(), send(keeper, image=portrait(0))):
        assert not re.search("Download image|data-regenerated", page)
    assert b"object-not-available" in get(keeper, f"/regenerated/{batch.records[0].file_hash.hex()}")


@pytest.mark.parametrize("keep_pixel_hash", [True, False])
def test_photograph_that_is_registered_as_a_portrait_is_never_confirmed(keeper, tmp_path, keep_pixel_hash):
    batch = register(
        keeper, tmp_path / "batch", 1, instead={0: photograph()}, keep_pixel_hash=keep_pixel_hash
    )
    write_objects(tmp_path / "objects", (describe(photograph()),))
    for _ in range(2):
        assert found(get(keeper, f"/image/{batch.records[0].file_hash.hex()}").decode(), "regenerated") == [
            "other"
        ]
    assert "same" not in found(send(keeper, image=photograph()), "regenerated")


def test_file_with_further_data_is_not_called_no_photograph(keeper, tmp_path):
    data = portrait(0) + photograph()
    batch = register(keeper, tmp_path / "batch", 1, instead={0: data})
    write_objects(tmp_path / "objects", (describe(data),))
    for page in (
        send(keeper, image=data),
        get(keeper, f"/image/{batch.records[0].pixel_hash.hex()}").decode(),
    ):
        assert found(page, "regenerated") == ["same-with-more"]


def test_busy_node_still_gives_the_command(keeper, tmp_path, monkeypatch):
    register(keeper, tmp_path / "batch", 1)
    monkeypatch.setattr(thumbnails, "PORTRAITS_WAITING_MAX", 0)
    page = send(keeper, image=portrait(0))
    assert (found(page, "regenerated"), commands(page)[0][0]) == (["not-tried"], "audit")


def test_images_of_other_models_are_not_said_to_be_regenerated(keeper, tmp_path):
    register(keeper, tmp_path / "batch", 1, model=b"\1" * 32)
    page = send(keeper, image=portrait(0))
    assert (found(page, "verdict"), found(page, "regenerated"), commands(page)) == (["verified"], [], [])
