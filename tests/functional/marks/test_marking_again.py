"""Edits of a provider's own images, marked files that are sent again, and repeated requests."""

import io
from concurrent.futures import ThreadPoolExecutor

import pytest
from PIL import Image

from facechain.cli.common.certificate_options import write_trial_certificate
from facechain.cli.main import run
from facechain.client import DisclosureRefusedError, MarkingClient, NodeClient, UsageError
from facechain.client.marking import idempotency_cache, queue_delivery
from facechain.consensus.base.signing import LedgerKey
from facechain.media.marks.c2pa_reader import open_context, read_store
from facechain.media.marks.facts.reader import read_manifest_facts
from facechain.media.marks.manifest_parser import REGISTRATION
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.watermark import read
from facechain.node.keys.keystore import Keystore
from facechain.system.data_dir import DataDir
from support.chain import PRODUCER, SUBMITTER
from support.commands import output
from support.marking import chain, signer_files
from support.pictures import make_picture
from support.portrait import make_portrait, picture_of
from support.ports import free_ports

NEXT = LedgerKey.from_seed(bytes([91]) * 32)


@pytest.fixture
def connect(data_dir, tmp_path):
    """Return a function that makes a marking client, by default of the node in FACECHAIN_API."""
    usual = {"key": SUBMITTER, "data_dir": data_dir, **signer_files(tmp_path)}
    return lambda address=None, **options: MarkingClient(address, **usual | options)


def portrait(seed=1):
    return picture_of(make_portrait(320, seed=seed))


def inpainted(data):
    image = Image.open(io.BytesIO(data)).convert("RGB")
    image.paste(portrait(2).crop((110, 110, 210, 210)), (110, 110))
    return image


def as_file(image):
    file = io.BytesIO()
    image.save(file, "PNG")
    return file.getvalue()


def code_in(data):
    return read(decode_image(data)).code


def claims(node, image):
    with NodeClient(node.url) as client:
        return client.ask(lambda api: api.claims(image.file_hash))


def test_an_edit_gets_a_new_watermark_and_names_its_source_without_a_node(connect, silent):
    with connect(silent) as client:
        source = client.mark(portrait(), "m")
    extended = portrait(3).resize((400, 320))
    extended.paste(Image.open(io.BytesIO(source.data)), (40, 0))
    with connect(silent) as client:
        edits = [client.mark(image, "edit") for image in (inpainted(source.data), as_file(extended))]
    for edit in edits:
        store = read_store(edit.data, open_context(roots=chain().root))
        (ingredient,) = store.active["ingredients"]
        assert (store.state, ingredient["relationship"]) == ("trusted", "parentOf")
        assert source.watermark.hex() in ingredient["title"]
        assert next(store.says(REGISTRATION))["replaced_watermark"] == source.watermark.hex()
        assert read_manifest_facts(edit.data).origin == "generated"
        cropped = Image.open(io.BytesIO(edit.data)).crop((30, 20, 300, 300))
        assert code_in(as_file(cropped)) == edit.watermark != source.watermark


def test_only_the_same_key_or_its_successor_replaces_a_watermark(
    image_node, connect, capsys, data_dir, tmp_path
):
    with connect() as client:
        edit = inpainted(client.mark(portrait(), "m").data)
    with connect(key=PRODUCER) as other, pytest.raises(UsageError, match="already has a watermark"):
        other.mark(edit, "m")
    Keystore(data_dir / "keys").add("next", NEXT, None)
    output(capsys, "key", "rotate", "next", "--key", "sam")
    with connect(key=NEXT, data_dir=tmp_path / "another machine") as successor:
        marked = successor.mark(edit, "m")
    assert code_in(marked.data) == marked.watermark


def test_the_command_replaces_its_own_watermarks_only(capsys, data_dir, tmp_path, silent, monkeypatch):
    def mark(name, out, *more):
        return "mark", str(tmp_path / name), "--out", str(tmp_path / out), "--watermark", *more

    monkeypatch.setenv("FACECHAIN_API", silent)
    for folder in (data_dir, tmp_path / "theirs"):
        write_trial_certificate(DataDir(root=folder), chain())
    portrait().save(tmp_path / "a.png")
    output(capsys, *mark("a.png", "first"))
    first = (tmp_path / "first/a.png").read_bytes()
    inpainted(first).save(tmp_path / "edit.png")
    theirs = ("--data-dir", str(tmp_path / "theirs"), "--author", PRODUCER.public.hex())
    assert run(list(mark("edit.png", "other", *theirs))) == 3
    assert "already has a watermark" in capsys.readouterr().err
    for result in ("marked", "found"):
        assert {row["result"] for row in output(capsys, *mark("edit.png", "second"))} == {result}
    assert code_in((tmp_path / "second/edit.png").read_bytes()) != code_in(first)
    output(capsys, *mark("first/a.png", "third"))
    assert (tmp_path / "third/a.png").read_bytes() == first


def test_a_marked_file_that_is_sent_again_is_registered_once(image_node, connect, silent, tmp_path):
    with connect() as client:
        first = client.mark(portrait(), "m")
        again = [client.mark(first.data, "m", watermark=wanted) for wanted in (True, False)]
        assert client.backlog() == 1
        client.flush()
        image_node.seal(6)
        client.flush(wait=6)
    with connect(silent) as client:
        again.append(client.mark(first.data, "m"))
    renewed = {"certificate": tmp_path / "renewed.pem", "certificate_key": tmp_path / "renewed-key.pem"}
    renewed["certificate"].write_bytes(chain("Renewed").certificates)
    renewed["certificate_key"].write_bytes(chain("Renewed").key)
    with connect(**renewed) as client:
        client.flush()
        again.append(client.mark(first.data, "m"))
        client.flush()
        assert (client.backlog(), claims(image_node, first)) == (0, 1)
        client.mark(first.data, "m", publish=True, disclose=["withheld"])
    assert {item.data for item in again} == {first.data}
    assert again[0].watermark == first.watermark
    assert any(image_node.config.objects.rglob(first.handle)), "asking to publish it is a new registration"


@pytest.mark.parametrize("first_is", ["sent", "in the old key's queue"])
@pytest.mark.parametrize("publish", [False, True])
def test_a_file_that_is_sent_again_under_a_successor_is_registered_once(
    *, first_is, publish, image_node, connect, silent, capsys, data_dir, monkeypatch
):
    Keystore(data_dir / "keys").add("next", NEXT, None)
    with connect(None if first_is == "sent" else silent) as client:
        first = client.mark(portrait(), "m", publish=publish)
    output(capsys, "key", "rotate", "next", "--key", "sam")
    with monkeypatch.context() as patch:
        patch.setattr(
            queue_delivery, "TICK_SECONDS", 600
        )  # the file arrives before the old queue is taken over
        with connect(key=NEXT) as successor:
            assert successor.mark(first.data, "m").data == first.data
            successor.flush()
            image_node.seal(6)
            successor.flush(wait=6)
            assert (successor.backlog(), claims(image_node, first)) == (0, 1)


@pytest.mark.parametrize("key", [SUBMITTER, NEXT])
def test_a_file_whose_registration_is_in_the_mempool_is_not_registered_again(
    key, image_node, connect, capsys, data_dir
):
    image_node.node.blocks_after_submit = 0
    with connect() as client:
        first = client.mark(portrait(), "m")
    if key is NEXT:
        Keystore(data_dir / "keys").add("next", NEXT, None)
        output(capsys, "key", "rotate", "next", "--key", "sam", "--wait", "0")
    with connect(key=key) as again:
        if (
            key is NEXT
        ):  # it is a successor only once the rotation, and all that came before it, is in a block
            with pytest.raises(UsageError, match="already has a watermark"):
                again.mark(first.data, "m")
            image_node.seal(1)
        assert again.mark(first.data, "m").data == first.data
        again.flush()
        image_node.seal(6)
        again.flush(wait=6)
    assert claims(image_node, first) == 1


def test_a_marked_file_that_was_never_registered_is_registered_under_its_watermark(
    image_node, connect, silent, data_dir
):
    with connect(silent) as client:
        first = client.mark(portrait(), "m")
    for file in data_dir.glob("outbox/marking/*/queue.sqlite*"):
        file.unlink()
    with connect() as client, NodeClient(image_node.url) as node:
        assert client.mark(first.data, "m").data == first.data
        client.flush()
        assert [item.file_hash for item in node.ask(lambda api: api.watermarked(first.watermark))] == [
            first.file_hash
        ]


def test_a_repeated_call_returns_the_same_file_and_keeps_it_unreadable(
    connect, silent, data_dir, monkeypatch
):
    def mark(key="order 1", image=0, **options):
        return client.mark(make_picture(image).data, "m", watermark=False, idempotency_key=key, **options)

    with connect(silent) as client, ThreadPoolExecutor(4) as threads:
        (first,) = set(threads.map(lambda _: mark(), range(4)))
    assert first.data[-100:-50] not in next(data_dir.glob("outbox/marking/*/queue.sqlite")).read_bytes()
    with connect(silent) as client:
        assert (mark(), client.backlog()) == (first, 1)
        for other in ({"image": 1}, {"publish": True}):
            with pytest.raises(UsageError, match="already used"):
                mark(**other)
        monkeypatch.setattr(idempotency_cache, "KEPT_BYTES_MAX", len(first.data))
        second = mark("order 2")
        assert (mark("order 2"), mark() == first) == (second, False)
        monkeypatch.setattr(idempotency_cache, "KEPT_MS", 0)
        assert mark(image=1).pixel_hash != first.pixel_hash


@pytest.mark.parametrize("publish", [False, True])
@pytest.mark.parametrize("kind", [bytes, bytearray, lambda data: Image.open(io.BytesIO(data))])
def test_a_private_image_is_not_marked_into_a_more_public_one(image_node, connect, tmp_path, kind, publish):
    portrait().save(tmp_path / "private.png")
    command = ["submit", "--batch", str(tmp_path / "private.png"), "--key", "sam", "--private"]
    assert run(command) == 0
    with connect() as client, pytest.raises(DisclosureRefusedError, match="submitted as private"):
        client.mark(kind((tmp_path / "private.png").read_bytes()), "m", publish=publish)


def test_a_private_image_is_protected_while_it_waits_in_the_queue(image_node, connect, tmp_path, capsys):
    private, other = (as_file(portrait(seed)) for seed in (1, 2))
    (tmp_path / "private.png").write_bytes(private)
    with connect(f"http://127.0.0.1:{free_ports(1)[0]}") as client:
        client.mark(private, "m", watermark=False, perceptual_hash=False)
        with pytest.raises(DisclosureRefusedError, match="submitted as private") as refused:
            client.mark(private, "m", watermark=False, publish=True)
        assert "pass publish=False, perceptual_hash=False" in refused.value.advice
        assert run(["submit", "--batch", str(tmp_path / "private.png"), "--key", "sam"]) == 5
        assert "submitted as private" in " ".join(capsys.readouterr().err.split())
        client.mark(other, "m", watermark=False, publish=True)
        client.mark(private, "m", watermark=False, publish=True, disclose=["withheld"])
        client.mark(private, "m", watermark=False, publish=True)
