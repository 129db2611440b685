"""The form takes a batch's proof file, and the form and an image's page say what this node regenerated."""

import asyncio
import html
import io
import re
import shlex
import threading
from dataclasses import replace
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.consensus.payloads import Retract
from facechain.node.api.base.error_responses import try_again
from facechain.node.api.base.upload_decoding_queue import UploadDecoder
from facechain.node.explorer import batch_proof_check, portrait_check, thumbnails
from facechain.node.image_store.due.regenerated_portraits import RegeneratedPortraits
from support.api import write_objects
from support.api_thread import ApiThread
from support.chain import PRODUCER, SUBMITTER, make_genesis
from support.pictures import describe
from support.portrait_batches import checkpoint, encoded, photograph, portrait, put, register

PYTHON_VALUE = re.compile(
    r"\(\d+, '|\bb'|\bNone\b(?!;| found| among)|\bTrue\b|\bFalse\b|<class|object at 0x|[a-z]Error\b|\['|\{'|\\x"
)


@pytest.fixture(autouse=True)
def patient_pages(monkeypatch):
    monkeypatch.setattr(portrait_check, "WAIT_SECONDS", None)


def threads_of(monkeypatch, owner, name):
    """Return a list that gets the thread's name at each call of a function."""
    real, threads = getattr(owner, name), []

    def noted(*arguments):
        threads.append(threading.current_thread().name)
        return real(*arguments)

    monkeypatch.setattr(owner, name, noted)
    return threads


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


def test_batch_proof_alone_and_with_an_image_in_either_field(image_node, tmp_path):
    batch = register(image_node, tmp_path / "batch", 4, parts=2)
    proof = fetch(image_node, batch, tmp_path / "set")
    for page in (send(image_node, image=proof), send(image_node, proof=proof)):
        assert found(page, "proof") == ["verified"]
        assert "a batch of 4 images" in page
    copy = encoded(Image.open(io.BytesIO(portrait(3))), "BMP")
    for page in (send(image_node, image=portrait(3), proof=proof), send(image_node, image=proof, proof=copy)):
        assert (found(page, "proof"), found(page, "regenerated")) == (["verified"], ["same"])
        assert "Your image is number 00000003" in page
    names = {"FOLDER": "set", "PROOF": "set/batch.fcproof", "IMAGE": "set/images/00000003.png"}
    assert [words[0] for words in commands(page)] == ["verify", "audit"]
    for words in commands(page):
        assert "--regenerate" in words
        assert run([str(tmp_path / names[word]) if word in names else word for word in words]) == 0
    page = send(image_node, image=photograph(), proof=proof)
    assert (found(page, "proof"), found(page, "regenerated")) == (["failed"], [])
    assert "Your image is not in the batch" in page
    assert "neither file is an image" in send(image_node, image=proof, proof=proof).lower()

    put(image_node, Retract(target=batch.parts[0], record=1, reason="flawed"))
    newer = fetch(image_node, batch, tmp_path / "newer")
    assert found(send(image_node, image=portrait(1), proof=newer), "proof") == ["withdrawn"]
    page = send(image_node, image=newer)
    assert "It lists 1 image as withdrawn" in page
    assert "out of date" not in page
    put(image_node, Retract(target=batch.model, record=None, reason="<b>flawed"))
    page = send(image_node, image=proof)
    assert "valid, but out of date" in page
    assert "&lt;b&gt;flawed" in page


def test_batch_proof_alone_is_out_of_date_once_an_image_is_withdrawn(image_node, tmp_path):
    earlier = register(image_node, tmp_path / "earlier", 1)
    batch = register(image_node, tmp_path / "batch", 4, parts=2)
    proof = fetch(image_node, batch, tmp_path / "set")
    for part, count in ((batch.parts[1], "1 image"), (earlier.parts[0], "2 images")):
        put(image_node, Retract(target=part, record=0, reason="flawed"))
        page = send(image_node, image=proof)
        assert re.search(f"valid, but out of date.*does not list {count} that", text_of(page))
        assert 'class="verdict verified"' not in page
        assert "Do not use the batch" not in page
    assert "out of date" not in send(image_node, image=portrait(1), proof=proof)
    assert "out of date" not in send(image_node, image=fetch(image_node, batch, tmp_path / "newer"))


def test_result_for_an_image_is_about_that_image_its_part_and_its_key(image_node, tmp_path):
    earlier = register(image_node, tmp_path / "earlier", 1, first=2)
    batch = register(image_node, tmp_path / "batch", 6, parts=2, later_key=PRODUCER)
    proof = fetch(image_node, batch, tmp_path / "set")
    page = send(image_node, image=portrait(3), proof=proof)
    verdict = re.search(r'id="proof-verdict">.*?What to do', page, re.DOTALL)[0]
    keys = [SUBMITTER.public.hex(), PRODUCER.public.hex(), PRODUCER.public.hex()]
    assert re.findall("account/([0-9a-f]{64})", verdict) == keys
    assert text_of(verdict).count("registered 3 of them") == 2

    put(image_node, Retract(target=batch.parts[1], record=None, reason="bad part"), key=PRODUCER)
    put(image_node, Retract(target=batch.parts[0], record=1, reason="bad image"))
    put(image_node, Retract(target=earlier.parts[0], record=0, reason="bad original"))
    page = send(image_node, image=portrait(0), proof=proof)
    assert "Keep the proof" in page
    assert not re.search("Do not use|bad part", page)
    for index, reason in {1: "bad image", 2: "bad original", 3: "bad part"}.items():
        page = send(image_node, image=portrait(index), proof=proof)
        assert re.search(f"valid, but out of date.*{reason}.*Do not use your image", text_of(page))
        assert "Keep the proof" not in page


@pytest.mark.parametrize("kind, verdict, is_member", [("PNG", "failed", False), ("JPEG", "verified", True)])
def test_file_hash_alone_makes_only_a_lossy_file_an_image_of_the_batch(
    image_node, tmp_path, kind, verdict, is_member
):
    batch = register(image_node, tmp_path / "batch", 1, instead={0: photograph(kind)}, keep_pixel_hash=True)
    checkpoint(image_node)
    proof = get(image_node, f"/v1/batches/{batch.parts[0].hex()}/batch.fcproof")
    assert found(send(image_node, image=photograph(kind), proof=proof), "proof") == [verdict]
    (tmp_path / "proof").write_bytes(proof)
    assert (
        run(["verify", str(batch.files[0]), str(tmp_path / "proof"), "--no-regenerate"]) == 0
    ) == is_member


def test_parts_are_verified_outside_the_threads_of_pages_and_only_if_in_order(
    image_node, tmp_path, monkeypatch
):
    proof = fetch(image_node, register(image_node, tmp_path / "batch", 2, parts=2), tmp_path / "set")
    first, second = BatchEvidence.decode(proof).parts
    threads = threads_of(monkeypatch, batch_proof_check, "verify_batch")
    for parts in ((first, first), (second, first), (first, second) * 5):
        assert found(send(image_node, image=BatchEvidence(parts=parts).encode()), "proof") == ["failed"]
    assert threads == []
    assert found(send(image_node, image=proof), "proof") == ["verified"]
    assert threads == ["api-read-uploaded-proofs_0"]


def test_unusable_files_are_explained_in_words(image_node, tmp_path):
    proof = fetch(image_node, register(image_node, tmp_path / "batch", 2), tmp_path / "set")
    (part,) = BatchEvidence.decode(proof).parts
    for data, verdict in (
        (proof[:-9], "no-proof"),
        (proof[:8], "no-proof"),
        (proof[:10] + b"\x91\x95\xc0\xc3\x01\xa1a\x80", "no-proof"),
        (proof[:9] + b"\2" + proof[10:], "newer"),
        (BatchEvidence(parts=(replace(part, seed=bytes(32)),)).encode(), "failed"),
        (BatchEvidence(parts=(part, part)).encode(), "failed"),
    ):
        assert found(send(image_node, image=data), "proof") == [verdict]
    for data in (
        b"text",
        portrait(0)[:60],
        portrait(0)[:900],
        photograph("JPEG")[:30],
        b"GIF89a",
        b"II*\0ab",
    ):
        assert "cannot be read as an image" in send(image_node, image=data)
    with ApiThread(make_genesis(name="other")) as other:
        for data in (proof, part.evidence.encode()):
            assert "The proof is not for this network" in send(other, image=data)


def test_proof_of_blocks_that_the_node_lacks_needs_a_checkpoint(image_node, tmp_path):
    (part,) = BatchEvidence.decode(
        fetch(image_node, register(image_node, tmp_path / "a", 1), tmp_path / "b")
    ).parts
    final, pending = (
        BatchEvidence(parts=(replace(part, evidence=replace(part.evidence, links=links)),)).encode()
        for links in (part.evidence.links, ())
    )
    assert found(send(image_node, image=pending), "proof") == ["verified"]
    with ApiThread(image_node.genesis) as behind:
        assert [found(send(behind, image=data), "proof") for data in (final, pending)] == [
            ["verified"],
            ["unvouched"],
        ]


@pytest.mark.parametrize("has_files", [True, False])
def test_image_page_offers_the_image_that_its_proof_is_about(image_node, tmp_path, has_files):
    batch = register(image_node, tmp_path / "batch", 1)
    if has_files:
        write_objects(tmp_path / "objects", (describe(portrait(0)),))
    checkpoint(image_node)
    path = f"/image/{batch.records[0].pixel_hash.hex()}"
    page = get(image_node, path).decode()
    assert found(page, "regenerated") == ["same" if has_files else "pixels-only"]
    assert "only the author's claim" not in page
    for name, link in zip(("image", "proof"), re.findall(r'href="\.\.([^"]+)" download', page), strict=True):
        (tmp_path / name).write_bytes(get(image_node, html.unescape(link)))
    assert run(["verify", str(tmp_path / "image"), str(tmp_path / "proof")]) == 0
    assert (tmp_path / "image").read_bytes() == portrait(0)
    put(image_node, Retract(target=batch.parts[0], record=0, reason="flawed"))
    for page in (get(image_node, path).decode(), send(image_node, image=portrait(0))):
        assert not re.search("Download image|data-regenerated", page)
    assert b"object-not-available" in get(image_node, f"/regenerated/{batch.records[0].file_hash.hex()}")


@pytest.mark.parametrize("keep_pixel_hash", [True, False])
def test_photograph_that_is_registered_as_a_portrait_is_never_confirmed(
    image_node, tmp_path, keep_pixel_hash
):
    batch = register(
        image_node, tmp_path / "batch", 1, instead={0: photograph()}, keep_pixel_hash=keep_pixel_hash
    )
    write_objects(tmp_path / "objects", (describe(photograph()),))
    for _ in range(2):
        assert found(
            get(image_node, f"/image/{batch.records[0].file_hash.hex()}").decode(), "regenerated"
        ) == ["other"]
    assert "same" not in found(send(image_node, image=photograph()), "regenerated")


def test_registered_file_is_vouched_for_only_once_the_node_has_checked_it(image_node, tmp_path, monkeypatch):
    batch = register(image_node, tmp_path / "batch", 1, instead={0: photograph()}, keep_pixel_hash=True)
    path = f"/image/{batch.records[0].file_hash.hex()}"
    page = get(image_node, path).decode()
    assert found(page, "regenerated") == ["pixels-only"]
    assert "image is not a photograph" not in page
    write_objects(tmp_path / "objects", (describe(photograph()),))

    def refuse(*_):
        raise try_again("busy", "the queue is full")

    with monkeypatch.context() as patch:
        patch.setattr(UploadDecoder, "alone_if_large", refuse)
        assert found(get(image_node, path).decode(), "regenerated") == ["pixels-only"]
    decoded = threads_of(monkeypatch, portrait_check, "decode_image")
    assert [found(get(image_node, path).decode(), "regenerated") for _ in range(2)] == [["other"]] * 2
    assert len(decoded) == 1


def test_page_does_not_wait_for_a_slow_check_and_a_false_record_is_regenerated_once(
    image_node, tmp_path, monkeypatch
):
    batch = register(image_node, tmp_path / "batch", 1, instead={0: photograph()})
    path = f"/image/{batch.records[0].pixel_hash.hex()}"
    regenerate, turn = thumbnails.Thumbnails.regenerate, asyncio.Event()

    async def queued(*arguments):
        await turn.wait()
        return await regenerate(*arguments)

    async def release():
        turn.set()

    monkeypatch.setattr(thumbnails.Thumbnails, "regenerate", queued)
    drawn = threads_of(monkeypatch, RegeneratedPortraits, "pixels")
    with monkeypatch.context() as patch:
        patch.setattr(portrait_check, "WAIT_SECONDS", 0)
        assert [found(get(image_node, path).decode(), "regenerated") for _ in range(2)] == [["not-tried"]] * 2
    image_node._call(release())
    assert [found(get(image_node, path).decode(), "regenerated") for _ in range(2)] == [["other"]] * 2
    assert len(drawn) == 1


def test_file_with_further_data_is_not_called_no_photograph(image_node, tmp_path):
    data = portrait(0) + photograph()
    batch = register(image_node, tmp_path / "batch", 1, instead={0: data})
    write_objects(tmp_path / "objects", (describe(data),))
    for page in (
        send(image_node, image=data),
        get(image_node, f"/image/{batch.records[0].pixel_hash.hex()}").decode(),
    ):
        assert found(page, "regenerated") == ["same-with-more"]


def test_busy_node_still_gives_the_command(image_node, tmp_path, monkeypatch):
    register(image_node, tmp_path / "batch", 1)
    monkeypatch.setattr(thumbnails, "PORTRAITS_WAITING_MAX", 0)
    page = send(image_node, image=portrait(0))
    assert (found(page, "regenerated"), commands(page)[0][0]) == (["not-tried"], "audit")


def test_images_of_other_models_are_not_said_to_be_regenerated(image_node, tmp_path):
    register(image_node, tmp_path / "batch", 1, model=b"\1" * 32)
    page = send(image_node, image=portrait(0))
    assert (found(page, "verdict"), found(page, "regenerated"), commands(page)) == (["verified"], [], [])
