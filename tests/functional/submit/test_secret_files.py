"""What facechain wrote as secret is not published, wherever it is moved, and a user's file of the same name is."""

import gzip
import io
import shutil
from dataclasses import asdict, replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.client import NodeClient
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.submitting.preparing.planning import read_request
from facechain.client.submitting.request import SubmitRequest
from facechain.gan.base.device import open_device
from facechain.gan.measuring.portraits import labels
from facechain.gan.measuring.privacy.pair_sheet import write_pair_sheet
from facechain.gan.models.checkpoints import save_state
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import TINY
from facechain.gan.research.anonymizer_training.train_and_export import _write_samples
from facechain.gan.research.anonymizer_training.training import Plan
from facechain.gan.research.anonymizer_training.training_data import Examples
from facechain.gan.training.train_generator import TrainingRun
from facechain.media.anonymization.painter import FacePainter
from facechain.media.anonymization.review.decisions import encode_decisions
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.faces.crop_geometry_and_attributes import MARGIN, SIDE
from facechain.media.privacy.facts import Fact
from facechain.media.privacy.known_images import KnownImages
from facechain.node.api.auth.token_file import load_or_create_token
from facechain.system.data_dir import DataDir
from support.commands import failure
from support.faces import made_faces
from support.folder_trees import image, read_tree, write_tree, zipped
from support.smuggling import as_parquet, tarred

STATE = "checkpoints/000000016/train_state.pt"
SHEETS = ("operator-only/nearest-training-faces.png", "anonymizer/samples.png")
SECRETS = (
    *(f"plain/{STATE}", "plain/operator-only/training-images.bin", "operator-only/portrait-labels.npz"),
    *(
        "plain/dataset.json",
        "private/operator-only/training-data.json",
        "private/secret/dataset.salt",
        "noise.key",
    ),
    *("anonymizer/train_state.pt", "decisions.json", "seeds/labels.secret"),
    *("plain/operator-only/real-faces.bin", "known-images.sqlite"),
)
FACE = {"0.png": image(0)}
RANDOM = bytes(range(128, 160))


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    root, faces = tmp_path_factory.mktemp("written"), made_faces(people=40, per_person=1)
    plain, given = replace(TINY, total_images=16), {"faces": faces, "device": open_device("cpu", bf16=False)}
    privacy = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10.0)
    TrainingRun(root / "plain", config=plain, **given).run()
    private = replace(plain, adapt=True, matching_side=32, flip=False, privacy=privacy)
    run = TrainingRun(root / "private", config=private, **given)
    shutil.copy(root / "private/secret/noise.key", root)
    run.run()
    write_pair_sheet(root / SHEETS[0], [(*faces.images[:2], "1.0")] * 5, "left: generated")
    np.savez(root / "operator-only/portrait-labels.npz", format=labels.FORMAT)
    plan = Plan(probe_steps=1, painter_steps=1, enlarger_steps=1, seed=0, data_digest=faces.digest)
    save_state(root / "anonymizer/train_state.pt", {"plan": asdict(plan)})
    crops = made_faces(people=12, per_person=1, side=SIDE + 2 * MARGIN).images
    _write_samples(
        FacePainter(),
        Examples(
            crops=crops,
            visible=None,
            values=None,
            sharpness=None,
            confidence=None,
            detailed=None,
            extent=None,
        ),
        root / "anonymizer",
    )
    (root / "decisions.json").write_bytes(encode_decisions({}))
    SeedStore(folder=root / "seeds").label_secret()
    KnownImages(root).add([(RANDOM, Fact.REAL, b"")])
    return read_tree(root)


@pytest.fixture
def read(tmp_path_factory):
    def read(files, **options):
        folder = write_tree(tmp_path_factory.mktemp("set"), FACE | files)
        options = {"publish_folder": True, "upload": False} | options
        return read_request(SubmitRequest(images=folder, **options), lambda *_: None)

    return read


def in_shards(name, data):
    rows = [{"image": {"bytes": item, "path": None}} for item in (image(1), data)]
    packed = {"1.png": image(1), name: data}
    return {"a.zip": zipped(packed)}, {"a.tar": tarred(packed)}, {"a.parquet": as_parquet(rows)}


def png(width, height, colour):
    Image.new("RGB", (width, height), colour).save(data := io.BytesIO(), "PNG")
    return data.getvalue()


@pytest.mark.parametrize("name", SECRETS)
def test_a_renamed_secret_is_refused_alone_in_archives_and_in_shards(name, written, read):
    data = written[name]
    archives = {"a.zip": zipped({"b": data})}, {"a.tgz": gzip.compress(tarred({"b": data}), 1)}
    for files in ({"notes": data}, *archives, *in_shards("notes", data)):
        with pytest.raises(BatchRejected, match=r"\(it [^;]*; move it out"):
            read(files)


@pytest.mark.parametrize("name", SHEETS)
def test_a_sheet_of_real_faces_is_neither_registered_nor_attached(name, written, read):
    for files in ({"figure.png": written[name]}, *in_shards("figure.png", written[name])):
        for patterns in ((), ("0.png",)):
            with pytest.raises(BatchRejected, match="sheet of real faces"):
                read(files, register=patterns)
    with pytest.raises(BatchRejected, match="sheet of real faces"):
        read({"figure.png": written[name]}, publish_folder=False)


def test_files_of_earlier_releases_are_known_by_the_record_of_their_folder(written, read):
    for record in ("config.json", "stage.json"):
        files = {f"run/{record}": written[f"private/{record}"], "run/secret/renamed": RANDOM}
        for form in (files, {"a.zip": zipped(files)}, {"a.tar": tarred(FACE | files)}):
            with pytest.raises(BatchRejected, match="secret key or salt"):
                read(form)
    with pytest.raises(BatchRejected, match="sheet of real faces"):
        read(
            {"m/samples.png": png(1536, 512, "red"), "m/model.json": b'{"format": "facechain-anonymizer-2"}'}
        )


def test_the_rest_of_both_runs_is_published_with_the_private_checkpoints(written, read):
    files = {name: data for name, data in written.items() if name.startswith(("plain/", "private/"))}
    for name in (
        *SECRETS,
        "plain/operator-only/training-data.json",
        "private/operator-only/training-images.bin",
        "private/operator-only/real-faces.bin",
    ):
        files.pop(name, None)
    assert f"private/{STATE}".encode() in read(files, register=("0.png",)).file_list


def test_a_users_files_with_the_same_names_are_published(read, tmp_path):
    save_state(tmp_path / "own", {"config": "{}", "step": 1, "generator": {}, "discriminator": {}})
    files = dict.fromkeys((*SECRETS, "api-token", "config.json"), b'{"digest": "ours"}')
    files |= {"secret/noise.key": RANDOM, "a.seed": b"ab" * 32, STATE: (tmp_path / "own").read_bytes()}
    files |= {SHEETS[0]: png(840, 312, "white"), SHEETS[1]: png(1536, 512, "red")}
    listed = read(files).file_list.decode()
    assert [name for name in files if name not in listed] == []


@pytest.mark.usefixtures("image_node")
def test_seeds_and_tokens_are_known_by_their_form_or_from_the_data_directory(
    data_dir, read, tmp_path, capsys
):
    seeds = SeedStore(folder=data_dir / "seeds")
    seeds.keep_private(RANDOM)
    load_or_create_token(data_dir / "admin-token")
    for file, what in (
        (seeds.seed_file(RANDOM), "the seed of"),
        (Path(data_dir, "admin-token"), "API token"),
    ):
        with pytest.raises(BatchRejected, match=what):
            read({file.name: file.read_bytes()})
        renamed = {"notes.txt": file.read_bytes().strip() + b"\r\n"}
        for files in (renamed, {"a.zip": zipped(renamed)}, *in_shards("notes", file.read_bytes())):
            with pytest.raises(BatchRejected, match=what):
                read(files, data_dir=DataDir(root=data_dir))
        folder = write_tree(tmp_path / "ours", FACE | renamed)
        assert what in failure(capsys, "submit", "--batch", str(folder), "--publish-folder", "--dry-run")[1]
        with NodeClient() as client, pytest.raises(BatchRejected, match=what):
            client.dry_run(folder, publish_folder=True)
        assert (
            what in failure(capsys, "submit", "--batch", str(folder), "--publish-folder", "--key", "sam")[1]
        )


@pytest.mark.parametrize("setting", ["api_token_file", "api_admin_token_file"])
def test_a_token_that_the_settings_have_moved_is_not_published(setting, read, tmp_path):
    layout = DataDir(root=tmp_path / "data").create()
    files = {"access.txt": load_or_create_token(tmp_path / "moved").encode()}
    assert b"access.txt" in read(files, data_dir=layout).file_list
    layout.config_file.write_text(f'{setting} = "../moved"\n')
    with pytest.raises(BatchRejected, match="API token"):
        read(files, data_dir=layout)
