"""`facechain.gan.produce` beside the command whose work it does."""

import io
import json
import os
import stat
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.gan import produce
from facechain.gan.base.errors import ConfigError
from facechain.media.marks import CropsRefusedError
from facechain.media.marks.origin_label import OriginLabel
from facechain.system.errors import ExplainedError
from support.chain import SUBMITTER
from support.folder_trees import image, write_tree

pytestmark = pytest.mark.usefixtures("small_charts")

RANDOM_SEED = "5f1c0e9a7b3d48e2a6c4f0918d27b5e3c8a1d6f4027e9b35d1c7a84f6e20b9d3"


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))


@pytest.fixture
def usual_umask():
    earlier = os.umask(0o022)
    yield
    os.umask(earlier)


def files_of(folder):
    return {path.relative_to(folder): path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    "keywords, options",
    [
        (
            {"per_person": 2, "restrictions": "age=adult", "variety": "studio", "title": "People"},
            "--per-person 2 --with age=adult --variety studio --title People",
        ),
        ({"generator": "celeba-32", "clusters": 3}, "--generator celeba-32 --clusters 3"),
    ],
)
def test_function_and_command_write_the_same_folder(keywords, options):
    steps = []
    batch = produce("function", count=6, seed=7, on_progress=lambda *step: steps.append(step), **keywords)
    assert run(f"produce --no-submit --out command --count 6 --seed 7 {options}".split()) == 0
    assert files_of(Path(batch)) == files_of(Path("command"))
    assert (6, 6) in {(done, total) for _, done, total in steps}
    assert Image.open(io.BytesIO(batch._repr_png_())).format == "PNG"


def test_batch_is_registered_and_proven_and_its_images_can_be_clustered_anew(image_node):
    batch = produce("people", count=4)
    with NodeClient(image_node.url, token=image_node.token, network=image_node.genesis.network_id) as node:
        assert node.submit(batch, key=SUBMITTER, wait=1).images == 4
        assert node.audit_batch(batch, regenerate=True).is_proven
        assert [item.result for item in node.audit_many(batch.images)] == ["verified"] * 4
    again = produce("again", images=batch.path / "images", model="My model", clusters=2)
    assert (again.count, again.clusters, again.seed) == (4, 2, None)


def test_private_seed_is_saved_and_guarded_for_the_function_and_the_command(capsys):
    private = produce("private", count=4, private=True)
    assert private.seed.hex() not in repr(private)
    with pytest.raises(ConfigError, match="a private batch has this seed"):
        produce("public", count=2, seed=private.seed)
    assert (
        run(["produce", "--no-submit", "--out", "public", "--count", "2", "--seed", private.seed.hex()]) == 3
    )
    assert "a private batch has this seed" in capsys.readouterr().err
    assert not Path("public").exists()
    assert produce("other", count=2, seed=RANDOM_SEED).count == 2


def test_a_public_batch_that_was_never_submitted_does_not_release_a_private_seed():
    seed = produce("private", count=2, private=True).seed
    produce("unsubmitted", count=2, seed=seed)
    with pytest.raises(ConfigError, match="a private batch has this seed"):
        produce("more", count=2, seed=seed, first=2)


@pytest.mark.usefixtures("usual_umask")
@pytest.mark.parametrize(
    "options", ["--count 2 --private", "--count 2 --encrypt", "--images crops --model ours --disclose crops"]
)
def test_a_store_shows_other_users_only_the_public_copies(options):
    def modes(batch):
        contents = set(files_of(Path(batch, "images")).values())
        copies = (Path("store", name) for name, data in files_of("store").items() if data in contents)
        return {stat.S_IMODE(copy.stat().st_mode) for copy in copies}

    write_tree("crops", {"1.png": OriginLabel.REAL_FACES.written_into(image(1))})
    command = "produce --no-submit --store store --out"
    assert run(f"{command} closed {options}".split()) == 0
    assert run(f"{command} open --count 2".split()) == 0
    assert modes("closed") == {0o600}
    assert modes("open") == {0o644}
    assert all(folder.stat().st_mode & stat.S_IXOTH for folder in (Path("store"), *Path("store").iterdir()))


def test_interrupted_call_continues_with_its_seed():
    def interrupt(step, done, _total):
        if step == "cluster":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        produce("people", count=4, private=True, on_progress=interrupt)
    saved = set(Path("data/seeds").iterdir())
    batch = produce("people", count=4, private=True)
    assert batch.seed.hex() in "".join(path.read_text() for path in saved if path.suffix != ".key")


@pytest.mark.parametrize(
    "wrong",
    [
        {"count": 0},
        {"count": "9"},
        {"first": 4},
        {"private": "no"},
        {"seed": b"short"},
        {"cluster_by": "hair"},
        {"variety": "odd"},
        {"per_person": 0},
        {"device": "tpu"},
        {"model": "Mine"},
    ],
    ids=str,
)
def test_wrong_argument_is_refused_before_anything_is_written(wrong):
    with pytest.raises(ConfigError):
        produce("people", **{"count": 2} | wrong)
    assert not list(Path().glob("*people*"))


def test_errors_name_keywords_instead_of_options():
    produce("people--out", count=2)
    with pytest.raises(ExplainedError) as caught:
        produce("people--out", count=3)
    assert "people--out already exists" in str(caught.value)
    assert caught.value.advice == "choose another `out`"


def test_crops_are_refused_unless_disclosed():
    write_tree("copies", {"1.png": OriginLabel.REAL_FACES.written_into(image(1))})
    with pytest.raises(CropsRefusedError, match="show real people"):
        produce("batch", images="copies", model="ours")
    assert not Path("batch").exists()
    produce("batch", images="copies", model="ours", disclose=["crops"])
    assert json.loads(Path("batch/batch.json").read_text())["origin"] == "real-faces"
    with pytest.raises(ConfigError, match="cannot be disclosed"):
        produce("other", disclose=["faces"])
