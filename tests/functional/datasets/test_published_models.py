"""A lab's own generator travels with its images, and cards and pages say where it comes from."""

import asyncio
import html
import json
import os
import re
import shutil
import urllib.request
from pathlib import Path

import numpy as np
import pytest
from onnx import helper
from PIL import Image

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, NodeApi, NodeRefused
from facechain.client.base.errors import RefusedError
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.unattended import UnattendedSubmitter
from facechain.client.submitting.upkeep.deletion import FolderGuard
from facechain.consensus.audit.model_terms import FROM_PORTRAITS_TERMS, PORTRAITS_GENERATOR
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.gan.base.provenance_records import make_record, read_stages, write_stages
from facechain.gan.producing.only_copy import BatchContents
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.media.dataset.published_model import PublishedModel
from support.chain import PRODUCER, SUBMITTER
from support.cluster_charts import skip_cluster_files
from support.commands import output
from support.folder_trees import download_zip
from support.live_folders import paths_in
from support.onnx_generators import write_generator
from support.portrait_batches import checkpoint, put

pytestmark = pytest.mark.usefixtures("image_node")

SIGNED = "--key sam --wait 1"
PRODUCE = f"produce --count 2 --micro-batch 2 --seed lab {SIGNED}"
OWN = f"{PRODUCE} --generator own.onnx"


@pytest.fixture
def said(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command line, and returns its messages followed by its result."""
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr("facechain.gan.training.train_generator.loss_curves", lambda *_: None)
    write_generator(Path("own.onnx"))

    def command(line, code=0):
        found = run(line.split())
        text = " ".join(" ".join(reversed(capsys.readouterr())).split())
        assert found == code, text
        return text

    return command


def link_in(text):
    return text.split()[-1]


def id_in(link):
    return re.search(r"statement/(\w+)", link)[1]


def download(path):
    with urllib.request.urlopen(f"{os.environ['FACECHAIN_API']}/{path}") as answer:
        return answer.read()


def page(link):
    return download(f"statement/{id_in(link)}").decode()


def stored():
    return paths_in("objects/labels", "*/*")


def write_photographs(folder, numbers):
    Path(folder).mkdir()
    for number in numbers:
        pixels = np.random.default_rng(number).integers(0, 256, (16, 16, 3), np.uint8)
        Image.fromarray(pixels).save(f"{folder}/{number}.jpg")


def test_stranger_with_only_the_link_regenerates_a_trained_model_offline(
    said, image_node, silent, monkeypatch
):
    write_photographs("photos", range(210))
    write_photographs("others", range(300, 510))
    said("train --data photos --out run --preset tiny --images 64")
    produce = (
        f"{PRODUCE} --generator run --false-match-rate 0.0001 --holdout-share 0.5 --yes --disclose unfiltered"
    )
    text = said(f"{produce} --reference others --first 10 --out wrong")
    assert "warning: release filter: the reference set includes none" in text
    assert "compared with other faces, and not with the training data" in page(link_in(text))
    text = said(f"{produce} --reference photos --publish-model --out batch")
    for phrase in ("reveal its training faces", "erased images", "all of the training data"):
        assert phrase in text
    link, weights = link_in(text), Path("run/generator.safetensors").read_bytes()
    assert [path.read_bytes() for path in stored()] == [weights]
    assert download(re.search(r'(v1/[^"]+)" download="generator.safetensors"', page(link))[1]) == weights
    Path("bare.safetensors").write_bytes(weights)
    bare = link_in(
        said(
            f"{PRODUCE} --generator bare.safetensors --first 20 --publish-model --terms CC0 --disclose unfiltered --out bare"
        )
    )
    assert 'download="generator.safetensors"' in page(bare)
    checkpoint(image_node)

    Path("stranger").mkdir()
    monkeypatch.chdir("stranger")
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(Path("home").absolute()))
    assert "add --include-model" in said(f"fetch {link} --out got")
    assert not list(Path("got").glob("generator*"))
    assert "--generator got/generator.safetensors" in said(f"fetch {link} --out got --include-model")
    monkeypatch.setenv("FACECHAIN_API", silent)
    monkeypatch.setattr("socket.socket.connect", lambda *_: pytest.fail("verify opened a connection"))
    assert "fetch LINK --include-model" in said("verify got --regenerate", 8)
    text = said("verify got --regenerate --generator got/generator.safetensors")
    assert "reproduces 2 images" in text
    assert "does not rule out a photograph" in text
    assert not re.search("Proven|Not checked", text)


def test_model_is_stored_once_and_can_be_added_to_registered_images(said):
    write_generator(Path("own.onnx"), lambda model: setattr(model, "doc_string", "x" * PIECE_BYTES))
    plain = link_in(said(f"{OWN} --out plain"))
    assert "has not published it" in said(f"fetch {plain} --out without --include-model")
    assert "ask the author" in said("audit without --regenerate", 8)
    said(f"{OWN} --publish-model --out one --no-submit")
    assert "training faces" in said("submit --batch one --dry-run")
    shutil.make_archive("one", "zip", base_dir="one")
    first = link_in(text := said(f"submit --batch one.zip {SIGNED}"))
    assert "training faces" in text
    second = link_in(said(f"{OWN} --publish-model --first 2 --out two"))
    assert plain != first == link_in(said(f"submit --batch one {SIGNED}"))
    assert Path.samefile(*stored())
    assert Path("one/generator.onnx").samefile("two/generator.onnx")
    assert "regenerate an erased image" in said(f"erase two/images/00000002.png {SIGNED}")
    said(f"erase {first} --attachments {SIGNED}")
    assert "does not serve it" in page(first)
    assert "not serve the model" in said(f"fetch {first} --out erased --include-model", 1)
    said(f"fetch {second} --out got --include-model")
    assert Path("got/generator.onnx").read_bytes() == Path("own.onnx").read_bytes()
    assert "needs a node" in said("fetch --from one.zip --include-model", 3)
    assert "regenerate the erased images" in said(f"erase {second} {SIGNED}")


def test_only_a_public_batch_of_an_own_generator_publishes_its_model(said):
    said(f"{OWN} --publish-model --out batch --no-submit")
    for option in ("--private", "--encrypt"):
        assert "private or encrypted" in said(f"{OWN} --publish-model {option} --out other", 3)
        assert "private or encrypted" in said(f"submit --batch batch {option} {SIGNED}", 3)
    assert "--publish-model requires a generator" in said(
        f"{PRODUCE} --images batch/images --model m --publish-model --out other", 3
    )
    assert "has no effect" in said(f"{PRODUCE} --generator portraits --publish-model --out built-in")
    assert "is not uploaded" in said(f"submit --batch batch --no-objects {SIGNED}")
    assert not stored()


def test_lost_model_keeps_the_folder_and_is_uploaded_again(said, data_dir):
    guard = FolderGuard(
        outbox=Outbox(data_dir / "outbox"),
        read_contents=lambda _: BatchContents(loss="images", is_seed_kept=False),
    )

    async def reasons():
        async with AsyncNodeClient(os.environ["FACECHAIN_API"]) as client:
            return " ".join((await guard.reasons_to_keep(client.api, [Path("batch")])).values())

    said(f"{OWN} --publish-model --out batch")
    stored()[0].write_bytes(b"short")
    assert "model's weights are missing from the node" in asyncio.run(reasons())
    said("submit --resume")
    assert not asyncio.run(reasons())
    stored()[0].unlink()
    Path("batch/generator.onnx").write_bytes(b"something else")
    text = said(f"submit --batch batch {SIGNED}", 2)
    assert ("have changed" in text, "PUBLISHED" in text, stored()) == (True, False, [])


def test_fetch_neither_saves_a_wrong_model_nor_replaces_a_file_of_the_user(said, monkeypatch):
    fetch = f"fetch {link_in(said(f'{OWN} --publish-model --out batch'))} --out got --include-model"

    async def lie(*_):
        return [b"another model"]

    with monkeypatch.context() as patch:
        patch.setattr(NodeApi, "attachments", lie)
        assert "does not match the registered one" in said(fetch, 2)
    assert not Path("got/generator.onnx").exists()
    Path("got/generator.onnx").write_bytes(b"\0mine")
    assert "path is blocked" in said(fetch, 2)
    assert "Not checked: generator.onnx" in said("audit got")


def test_stage_cannot_name_another_file_than_the_model():
    weights = sha256(b"")
    valid = {"model_file_name": "generator.onnx", "model_file_sha256": weights.hex(), "model_file_bytes": "9"}
    assert PublishedModel.in_stage(valid.items(), weights).details() == valid
    for name, value in zip(valid, ("../run.py", "ab" * 32, "9" * 12), strict=True):
        assert PublishedModel.in_stage((valid | {name: value}).items(), weights) is None


def write_records(name, facts, *reports):
    weights = sha256(Path("own.onnx").read_bytes())
    write_stages(
        Path(), [make_record(StageType.TRAINING, name, facts, source=None, artifact=weights), *reports]
    )


def test_card_and_page_show_epsilon_and_the_authors_reports(said, image_node, capsys):
    attack = {"mia_image_distance_auc": "0.71", "mia_image_distance_auc_interval": "0.66 to 0.76"}
    report = make_record(StageType.PRIVACY, "<i>ours", attack, source="training")
    write_records("lab", {"dp_epsilon": "9.5", "dp_delta": "1e-05", "dp_unit": "image"}, report)
    receipt = output(capsys, *OWN.split(), "--out", "batch")["receipt"]
    link, (model, own, *_) = receipt["link"], (stage["id"] for stage in receipt["stages"])
    other = Stage(
        stage_type=StageType.PRIVACY,
        artifact=bytes(32),
        inputs=(bytes.fromhex(model),),
        name="graffiti",
        details=(),
    )
    put(image_node, other, key=PRODUCER)
    said(f"fetch {link} --out got")
    cards = [Path(name, "README.md").read_text() for name in ("batch", "got")]
    for text in (*cards, download_zip(id_in(link))["README.md"].decode(), page(link)):
        for phrase in (
            "ε = 9.5, δ = 1e-05 per image",
            "ε is not established",
            "distance by image (AUC 0.71)",
        ):
            assert phrase in text
        assert not re.search("<i>ours|graffiti", text)
    said(f"{OWN} --model-statement {model} --out later --no-submit")
    assert "AUC 0.71" in Path("later/README.md").read_text()
    said(f"retract {own} --reason mistake {SIGNED}")
    assert "your changes" not in said(f"fetch {link} --out got")
    assert "AUC" not in Path("got/README.md").read_text() + page(link)


@pytest.mark.parametrize("has_records", [True, False])
def test_model_from_portraits_says_so_and_keeps_the_credit(said, has_records):
    start = {"start_sha256": PORTRAITS_GENERATOR}
    # Release 0.8.0 named such a run after its preset.
    if has_records:
        write_records("portraits", start)
    else:
        about = {"facechain": json.dumps({"config": start})}
        write_generator(Path("own.onnx"), lambda model: helper.set_model_props(model, about))
    link = link_in(said(f"{OWN} --model portraits --terms research --out batch"))
    texts = [
        said(f"fetch {link} --out got --verbose"),
        said("audit got/images/00000000.png"),
        said("list --verbose"),
    ]
    cards = [Path(name, "README.md").read_text() for name in ("batch", "got")]
    for text in (*texts, *cards, html.unescape(page(link))):
        assert "portraits (not the built-in one, but trained from portraits)" in text
        assert f"{FROM_PORTRAITS_TERMS}; the author also states: research" in text
    assert all("**Credit:** Kimmo" in card and "license: other" in card for card in cards)
    said("generate --generator own.onnx --count 2 --out faces")
    said("produce --images faces --model portraits --out declared --no-submit")
    for folder in ("batch", "declared"):
        assert "not the built-in one, but trained from" in said(f"submit --batch {folder} --dry-run")


def test_ancestor_passes_through_further_and_resumed_runs(said):
    write_photographs("photos", range(20))
    train = "train --data photos --preset tiny --images 64"
    said(f"{train} --out first")
    weights, start = read_stages(Path("first/stage.json"))[1].artifact, {"start_sha256": PORTRAITS_GENERATOR}
    write_stages(Path("first"), [make_record(StageType.TRAINING, "m", start, source=None, artifact=weights)])
    said(f"{train} --from first --out second")
    Path("second/stage.json").unlink()
    said(f"{train} --from second --out third")
    Path("third/stage.json").unlink()
    said(f"{train} --out third --resume")
    shutil.copy("third/generator.safetensors", "bare.safetensors")
    said("generate --generator bare.safetensors --count 1 --out faces")
    assert "Credit: Kimmo" in Path("faces/LICENSE-IMAGES.md").read_text()


def test_earlier_run_and_card_without_the_inherited_credit_stay_valid(said, monkeypatch):
    def stop(*_):
        raise KeyboardInterrupt

    write_records("lab", {"start_sha256": PORTRAITS_GENERATOR})
    with monkeypatch.context() as patch:
        patch.setattr("facechain.gan.producing.batch_records.write_clustering", stop)
        said(f"{OWN} --out batch", 130)
    (path,) = Path().glob("*batch*/run.json")
    saved = json.loads(path.read_text())
    saved["description"]["terms"] = None
    del saved["description"]["options"]["publish_model"]
    path.write_text(json.dumps(saved))
    assert "the model or its terms" in said(f"{OWN} --terms mine --out batch", 3)
    said(f"{OWN} --out batch")
    card = Path("batch/README.md").read_text()
    for name in ("unknown", "mit"):
        Path("batch/README.md").write_text(card.replace("license: other", f"license: {name}"))
        assert ("states the licence" in said("audit batch --verbose")) == (name == "mit")


def test_published_model_needs_a_statement_with_its_hash(said, capsys):
    write_photographs("photos", range(2))
    receipt = output(capsys, *f"{PRODUCE} --images photos --model portraits --out named".split())["receipt"]
    assert "portraits (as its author calls it)" in page(receipt["link"])
    line = f"{OWN} --model-statement {receipt['stages'][0]['id']} --publish-model --out batch"
    assert "hash of its weights" in said(line, 3)
    assert not stored()


@pytest.mark.parametrize("start", [{"start_sha256": PORTRAITS_GENERATOR}, {"trained_from": "portraits"}])
def test_hidden_model_keeps_its_ancestor(said, capsys, start):
    write_records("our-secret", start)
    receipt = output(capsys, *OWN.split(), "--out", "batch")["receipt"]
    said(f"erase {receipt['link']} {SIGNED}")
    text = download(f"model/{receipt['stages'][0]['id']}").decode()
    assert "our-secret" not in text
    assert "trained from portraits" in text


@pytest.mark.parametrize("code", ["no-such-path", "objects-disabled", "oversized"])
def test_producer_waits_only_for_a_refusal_that_may_pass(said, data_dir, monkeypatch, code):
    said(f"{OWN} --publish-model --out batch --no-submit")
    warnings = []
    submitter = UnattendedSubmitter(
        outbox=Outbox(data_dir / "outbox"),
        key=SUBMITTER,
        request=SubmitRequest(),
        timeout_seconds=30,
        on_warning=warnings.append,
    )

    async def submit(answer):
        async def refuse(*_):
            raise NodeRefused(answer, "no")

        monkeypatch.setattr(NodeApi, "missing_attachments", refuse)
        async with AsyncNodeClient(os.environ["FACECHAIN_API"]) as client:
            return await submitter.submit(client.api, Path("batch"))

    with pytest.raises(RefusedError, match="the model of batch"):
        asyncio.run(submit("busy"))
    assert asyncio.run(submit(code)).upload.lacks_attachments
    assert "the model was not uploaded" in " ".join(warnings)
