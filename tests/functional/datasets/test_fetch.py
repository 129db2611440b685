"""`facechain fetch`, and the files that make a produced or fetched folder a data set."""

import asyncio
import json
import os
import shutil
import subprocess
import sys
from dataclasses import replace
from io import BytesIO
from pathlib import Path

import pytest
import yaml
from PIL import Image

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, CheckFailedError, NodeClient
from facechain.client.submitting.preparing import planning
from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import Records
from facechain.gan.models.generators.load_generator import ASSETS
from facechain.media.dataset.card import FAIRFACE_CREDIT
from facechain.media.dataset.registration_file import read_registration
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.media.portraits.recipe import CannotRegenerate
from facechain.node.maintenance.prune import KEEP_MIN, prune_store
from facechain.system.files.temporary import is_temporary
from support.chain import SUBMITTER
from support.commands import failure, output
from support.pictures import make_picture
from support.relay import refusal, relay, without_bulk_downloads
from support.submitting import images

pytestmark = pytest.mark.usefixtures("image_node", "small_charts")

STEMS = [f"{number:08d}" for number in range(4)]


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def produce(out, *options):
    data_dir = str(Path(out).parent.absolute() / "data")
    fixed = ("--no-submit", "--cluster-by", "pixels", "--clusters", "1", "--data-dir", data_dir)
    assert run(["produce", "--out", str(out), *fixed, *options]) == 0
    return out


@pytest.fixture(scope="module")
def produced(tmp_path_factory):
    """Four portraits of two women, and three images of another program."""
    root = tmp_path_factory.mktemp("produced")
    people = ("--count", "4", "--per-person", "2", "--micro-batch", "4", "--with", "sex=female")
    produce(root / "portraits", "--generator", "portraits", *people, "--seed", "fetch")
    produce(root / "declared", "--images", str(images(root / "theirs")), "--model", "other")
    return root


@pytest.fixture
def register(produced, capsys):
    def register(source="portraits", **options):
        shutil.copytree(produced / source, "batch")
        capsys.readouterr()
        return submit("batch", **options)

    return register


def submit(folder, **options):
    with NodeClient() as node:
        receipt = node.submit(Path(folder), key=SUBMITTER, wait=1, **options)
    return (receipt.parts[0].id if len(receipt.parts) == 1 else receipt.group).hex()


def fetch(capsys, batch, *, code=0, out="faces"):
    return output(capsys, "fetch", batch, "--out", out, code=code)


def fetch_through(change, batch):
    async def through():
        async with (
            relay(os.environ["FACECHAIN_API"], change) as url,
            AsyncNodeClient(url, patience_seconds=0) as node,
        ):
            return await node.fetch(batch, Path("faces"))

    return asyncio.run(through())


def files(folder):
    return {path.name: path.read_bytes() for path in Path(folder, "images").iterdir()}


def table(folder):
    return list(read_metadata(Path(folder)))


def labels(folder="batch"):
    with NodeClient() as node:
        return node.audit_batch(Path(folder), regenerate=False).labels


def encoded(data, **options):
    buffer = BytesIO()
    Image.open(BytesIO(data)).save(buffer, **options)
    return buffer.getvalue()


def forge_record(monkeypatch, **fields):
    """Make the next submission register other hashes for image 1, as a dishonest author would."""
    read = planning.read_batch

    def forged(*given, **options):
        folder = read(*given, **options)
        records = list(folder.records)
        records[1] = replace(records[1], **fields)
        return replace(folder, records=Records.of(records))

    monkeypatch.setattr(planning, "read_batch", forged)


@pytest.mark.parametrize("upload, source", [(True, "downloaded"), (False, "generated")])
def test_fetch_gives_the_authors_images_and_table(register, capsys, upload, source):
    found = fetch(capsys, register(upload=upload))
    assert (found["complete"], found[source], found["matched_by_pixels"]) == (True, 4, 0)
    assert (files("faces"), table("faces")) == (files("batch"), table("batch"))
    (audited,) = output(capsys, "audit", "faces", "--regenerate", "--out", "lines.csv")["batches"]
    assert (audited["proven"], audited["labels"]["not_checked"]) == (True, [])


def test_fetch_suggests_the_audit_that_proves_every_portrait(register, capsys):
    assert run(["fetch", register(), "--out", "faces"]) == 0
    assert "run `facechain audit faces --regenerate`\n" in capsys.readouterr().out


def test_both_cards_name_registration_licence_and_credit(register, capsys, image_node, produced):
    batch = register()
    fetch(capsys, batch)
    assert FAIRFACE_CREDIT in " ".join((ASSETS / "portraits/MODEL_CARD.md").read_text().split())
    for folder in map(Path, ("batch", "faces")):
        _, header, text = (folder / "README.md").read_text().split("---\n")
        assert yaml.safe_load(header)["license"] == "cc-by-4.0"
        for fact in (batch, image_node.genesis.network_id.hex(), SUBMITTER.public.hex()):
            assert fact in text
            assert fact in (folder / "registration.json").read_text()
        assert FAIRFACE_CREDIT in text
        assert "not registered" not in text
        assert not [path for path in folder.rglob("*.*") if bytes(produced.parent) in path.read_bytes()]


def test_commands_of_the_card_work_for_a_stranger(register, image_node, tmp_path, monkeypatch):
    register()
    card = Path("batch/README.md").read_text().replace("URL_OF_A_NODE", image_node.url)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "stranger"))
    monkeypatch.delenv("FACECHAIN_API_TOKEN")
    monkeypatch.chdir("batch")
    assert [run(line.split()[1:]) for line in card.splitlines() if line.startswith("    facechain")] == [0, 0]


def test_submitting_again_keeps_the_users_text_in_the_card(register):
    register()
    card = Path("batch").rename("moved") / "README.md"
    card.write_text(text := card.read_text() + "\n## Our notes\n")
    Path("moved/registration.json").unlink()
    assert submit("moved") == read_registration(Path("moved")).batch.hex()
    assert card.read_text() == text


def test_second_run_repairs_the_folder_and_keeps_added_columns(register, capsys):
    batch = register()
    fetch(capsys, batch)
    write_metadata(Path("faces"), [row | {"mine": 1, "sex": "male"} for row in table("faces")])
    Path("faces/images/00000000.png").unlink()
    Path("faces/images/00000001.png").write_bytes(b"")
    Path("faces/images/00000002.png").write_bytes(
        encoded(files("batch")["00000002.png"], format="PNG", compress_level=1)
    )
    found = fetch(capsys, batch)
    assert (found["downloaded"], found["kept"], found["matched_by_pixels"]) == (2, 2, 1)
    assert table("faces") == [row | {"mine": 1} for row in table("batch")]


def test_changed_image_that_no_node_can_replace_loses_its_row(register, capsys, tmp_path):
    batch = register("declared")
    fetch(capsys, batch)
    first, _, last = table("faces")
    changed = Path("faces/images/00000001.png")
    for stored in list((tmp_path / "objects").rglob(sha256(changed.read_bytes()).hex())):
        stored.unlink()
    changed.write_bytes(make_picture(99).data)
    assert fetch(capsys, batch, code=1)["missing"] == [STEMS[1]]
    assert table("faces") == [first, last]


def test_stopped_fetch_continues(register, capsys):
    def stop(_step, done, _total):
        if done == 2:
            raise InterruptedError

    batch = register()
    with NodeClient() as node, pytest.raises(InterruptedError):
        node.fetch(batch, Path("faces"), on_progress=stop)
    assert fetch(capsys, batch)["kept"] == 2
    assert files("faces") == files("batch")


@pytest.mark.parametrize("earlier, stop_at", [(0, 2), (1, 3), (3, 1)])
def test_stopped_fetch_leaves_no_altered_folder(register, capsys, earlier, stop_at):
    def stop(step, done, _total):
        if (step, done) == ("fetch", stop_at):
            raise InterruptedError

    batch = register()
    with NodeClient() as node:
        if earlier:
            node.fetch(batch, Path("faces"), count=earlier)
        with pytest.raises(InterruptedError):
            node.fetch(batch, Path("faces"), on_progress=stop)
    code = run(["audit", "faces"])
    assert (code == 2, "ALTERED" in capsys.readouterr().out) == (False, False)
    if earlier:
        assert len(table("faces")) == len(files("faces"))


@pytest.mark.parametrize("kind, earlier", [("portraits", 0), ("portraits", 1), ("declared", 1)])
def test_killed_fetch_leaves_no_altered_folder(register, capsys, kind, earlier):
    def keep_what_a_kill_leaves(step, done, _total):
        if (step, done) == ("fetch", 3):
            shutil.copytree("faces", "killed", ignore=lambda _, names: list(filter(is_temporary, names)))

    batch = register(kind)
    with NodeClient() as node:
        if earlier:
            node.fetch(batch, Path("faces"), count=earlier)
        node.fetch(batch, Path("faces"), on_progress=keep_what_a_kill_leaves)
        assert run(["audit", "killed"]) in {0, 1}, capsys.readouterr().out
        node.fetch(batch, Path("killed"))
    assert (files("killed"), table("killed")) == (files("faces"), table("faces"))


def test_row_with_a_wrongly_guessed_suffix_counts_and_is_still_compared(register):
    register()
    first, second, *others = table("batch")
    guessed = [row | {"file_name": row["file_name"].replace(".png", ".jpg")} for row in (first, second)]
    write_metadata(Path("batch"), [guessed[0], guessed[1] | {"sex": "male"}, *others])
    assert labels().changed == {STEMS[1]: "sex is 'male' instead of 'female'"}


def test_withdrawn_and_erased_images_are_left_out_and_deleted(register, capsys):
    batch = register()
    fetch(capsys, batch)
    with NodeClient() as node:
        node.retract(batch, record=0, key=SUBMITTER, reason="blurred", wait=1)
        node.erase(Path("batch/images/00000002.png"), key=SUBMITTER, wait=1)
        for out in ("faces", "new"):
            found = fetch(capsys, batch, out=out)
            assert (found["withdrawn"], found["erased"], found["generated"]) == ([STEMS[0]], [STEMS[2]], 0)
            assert sorted(files(out)) == ["00000001.png", "00000003.png"]
            assert table(out) == table("batch")[1::2]
        output(capsys, "audit", "faces", "--no-regenerate", "--out", "lines.csv")
        node.retract(batch, key=SUBMITTER, reason="a mistake", wait=1)
    code, said = failure(capsys, "fetch", batch, "--out", "never")
    assert (code, "a mistake" in said, Path("never").exists()) == (7, True, False)


def test_invented_erasure_deletes_nothing(register, capsys):
    batch = register()
    fetch(capsys, batch)
    with pytest.raises(CheckFailedError, match="not prove"):
        fetch_through(lambda _, body: body.replace(b'"erased": []', b'"erased": [1]'), batch)
    assert files("faces") == files("batch")


@pytest.mark.parametrize("source", ["portraits", "declared"])
def test_wrong_file_from_the_node_is_never_saved(register, source):
    batch = register(source)
    expected = files("batch")
    true = expected["00000001.png"]
    found = fetch_through(lambda _, body: body.replace(true, true[::-1]), batch)
    assert "discarded" in found.warnings[0]
    if source == "declared":
        del expected["00000001.png"]
    assert (found.exit_code, files("faces")) == (2 if source == "declared" else 0, expected)


def test_photograph_under_a_portraits_pixel_hash_fails(register, capsys, monkeypatch):
    photograph = encoded(make_picture(1, side=128).data, format="JPEG")
    forge_record(monkeypatch, file_hash=sha256(photograph))
    batch = register(upload=False)
    with NodeClient() as node:
        node.ask(lambda api: api.put_object(sha256(photograph), photograph))
    assert list(fetch(capsys, batch, code=2)["failed"]) == [STEMS[1]]
    assert len(files("faces")) == 3


def test_image_that_the_seed_does_not_give_fails(register, capsys, monkeypatch):
    forge_record(monkeypatch, pixel_hash=make_picture(1).pixel_hash)
    assert run(["fetch", register(upload=False), "--out", "faces"]) == 2
    assert "00000001: the registered model does not produce" in capsys.readouterr().out


def test_portraits_are_missing_if_the_generator_cannot_run(register, capsys, monkeypatch):
    def absent(**_):
        raise CannotRegenerate("ONNX Runtime is not installed")

    monkeypatch.setattr("facechain.media.regeneration.load_portraits", absent)
    found = fetch(capsys, register(upload=False), code=1)
    assert (found["missing"], "ONNX Runtime" in found["warnings"][0]) == (STEMS, True)


def test_portraits_are_generated_if_the_nodes_peers_are_slow(register, monkeypatch):
    def busy(path, body):
        return refusal(503, "busy") if path.startswith("/v1/objects/") and "download" not in path else body

    monkeypatch.setattr("facechain.media.pixels.png_encoding.PNG_COMPRESSION", 0)
    found = fetch_through(busy, register(upload=False))
    assert (found.generated, found.matched_by_pixels) == (4, 4)
    assert run(["audit", "faces"]) == 0


@pytest.mark.parametrize("source", ["portraits", "declared"])
def test_files_that_cannot_be_generated_exactly_come_from_the_nodes_peers(register, monkeypatch, source):
    monkeypatch.setattr("facechain.media.pixels.png_encoding.PNG_COMPRESSION", 0)
    fetch_through(lambda path, body: bytes(4) if path.endswith("download") else body, register(source))
    assert files("faces") == files("batch")


@pytest.mark.parametrize(
    "change", [lambda _, body: body, without_bulk_downloads], ids=["in bulk", "one by one"]
)
def test_group_of_mixed_formats_and_sizes_arrives_over_several_responses(change, monkeypatch):
    monkeypatch.setattr("facechain.node.api.handlers.bulk_transfers.RESPONSE_BYTES", 4_000)
    folder = images(Path("plain"))
    (folder / "cat.jpeg").write_bytes(encoded(make_picture(7, side=48).data, format="JPEG"))
    assert fetch_through(change, submit(folder, yes=True)).is_complete
    assert run(["audit", "faces"]) == 0
    assert set(files("faces").values()) == {path.read_bytes() for path in folder.iterdir()}
    assert sorted(Path(row["file_name"]).suffix for row in table("faces")) == [".jpg", ".png", ".png", ".png"]


def test_refusals_write_nothing(register, capsys, tmp_path):
    batch, private = register(), submit(images(Path("secret"), start=9), private=True)
    for arguments, code, text in (
        ((private, "--out", "faces"), 5, "is private"),
        (("ab" * 32, "--out", "faces"), 1, "not on the node's chain"),
        (("batch", "--out", "faces"), 3, "64 hex digits"),
        ((batch, "--out", "faces", "--data-dir", str(tmp_path / "stranger")), 8, "--trust-network"),
        ((batch, "--out", "faces", "--trust-network", "ab" * 32), 2, "network"),
        ((batch, "--out", "secret"), 5, "already contains"),
        ((batch, "--out", "batch"), 5, "already contains"),
    ):
        found, said = failure(capsys, "fetch", *arguments)
        assert (found, text in said, Path("faces").exists()) == (code, True, False), said


def test_pruned_node_gets_the_advice_to_ask_another(register, capsys, image_node):
    batch = register("declared")
    image_node.seal(KEEP_MIN + 1)
    prune_store(image_node.node.chain.store, KEEP_MIN)
    code, said = failure(capsys, "fetch", batch, "--out", "faces")
    assert (code, "pruned" in said, "ask another node" in said) == (5, True, True)
    for arguments in ([batch, "--out", "lines.csv"], [batch[:12]]):
        assert run(["audit", *arguments]) == 8
        assert capsys.readouterr().err.count("has pruned the blocks that prove batch") == 1


def test_changed_repeated_missing_and_foreign_rows_are_named(register):
    register()
    rows = [row | {"mine": 1} for row in table("batch")]
    foreign = rows[2] | {"file_name": "images/00000002.dat"}
    write_metadata(Path("batch"), [rows[3], rows[0] | {"sex": "male"}, rows[1], rows[1], foreign])
    found = labels()
    assert found.changed == {
        STEMS[0]: "sex is 'male' instead of 'female'",
        STEMS[1]: "it has more than one row",
        STEMS[2]: "it has no row",
    }
    assert (found.not_checked, "00000002.dat" in found.problems[0]) == (("mine",), True)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_table_saved_by_an_editor_passes_and_a_broken_one_is_named(register, encoding):
    register("declared")
    path = Path("batch/metadata.jsonl")
    path.write_text(path.read_text().replace("\n", "\r\n\r\n"), encoding=encoding)
    assert (labels().checked, labels().problems) == (("cluster", "source"), ())
    path.write_text("file_name,cluster\n")
    assert "line 1" in labels().problems[0]


def test_authors_labels_are_checked_by_their_digest_and_missing_after_a_fetch(register, capsys):
    assert fetch(capsys, register("declared"))["missing_labels"] == ["source"]
    assert labels("faces").problems == ()
    rows, hashes = table("batch"), Path("batch/label-hashes.json")
    salt = json.loads(hashes.read_text())["salt"]
    assert salt not in Path("batch/batch.json").read_text()
    Path("batch/images/00000000.png").unlink()
    write_metadata(Path("batch"), [rows[1], rows[2] | {"source": "other.png"}])
    assert list(labels().changed) == [STEMS[2]]
    hashes.write_text(hashes.read_text().replace(salt, "00"))
    assert "label-hashes.json does not match" in labels().problems[0]
    hashes.unlink()
    assert "is missing" in labels().problems[0]


def test_salt_is_the_same_only_for_the_same_author(produced):
    options = ("--images", str(produced / "theirs"), "--model", "other")
    folders = (
        produced / "declared",
        produce(produced / "twice", *options),
        produce(Path("stranger"), *options),
    )
    first, again, guessed = ((folder / "label-hashes.json").read_text() for folder in folders)
    assert first == again != guessed


def test_same_images_with_other_labels_get_their_own_registration(register, data_dir):
    first = register("declared")
    (images(Path("renamed")) / "00000002.png").rename("renamed/last.png")
    second = submit(produce("again", "--images", "renamed", "--model", "other"))
    assert second != first
    assert (labels("again").checked, labels("again").problems) == (("cluster", "source"), ())
    shutil.rmtree(data_dir / "outbox")
    assert (submit("again"), submit("batch")) == (second, first)


@pytest.mark.parametrize("choice", ["private", "encrypt", "unpublished"])
def test_batch_that_is_not_published_says_nothing_about_its_labels(register, choice):
    batch = register("declared", **{choice: True})
    with NodeClient() as node:
        provenance = json.dumps(node.ask(lambda api: api.get(f"/v1/stages/{batch}/trail")))
    assert ("k-means" in provenance, "label" in provenance) == (True, False)
    assert labels().not_checked == ("source",)
    assert "facechain fetch" not in Path("batch/README.md").read_text()


LOAD = """
import json, sys, datasets
loaded = [datasets.load_dataset(folder, split="train") for folder in sys.argv[1:]]
print(json.dumps([[{**row, "image": row["image"].size} for row in rows] for rows in loaded]))
"""


def test_datasets_loads_batches_of_one_name_as_themselves(register, capsys, produced, tmp_path):
    fetch(capsys, register(), out="fetched/batch")
    produce(
        "men/batch", "--generator", "portraits", "--count", "1", "--micro-batch", "1", "--with", "sex=male"
    )
    shutil.copytree(produced / "declared", "declared/batch")
    sides = {"batch": 128, "men/batch": 128, "fetched/batch": 128, "declared/batch": 32}
    offline = {"HF_HOME": str(tmp_path / "cache"), "HF_HUB_OFFLINE": "1", "USE_TORCH": "0"}
    printed = subprocess.check_output([sys.executable, "-c", LOAD, *sides], env=os.environ | offline)
    for (folder, side), loaded in zip(sides.items(), json.loads(printed), strict=True):
        expected = [row | {"image": [side, side], "file_name": None} for row in table(folder)]
        assert [row | {"file_name": None} for row in loaded] == expected
