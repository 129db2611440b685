import hashlib
import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.client.batch.batch_reader import read_batch
from facechain.consensus.audit.privacy_claims import FilterReference
from facechain.consensus.image_records import Records
from facechain.gan.base import plots
from facechain.gan.base.device import Device
from facechain.gan.base.errors import BatchFolderError, CheckpointError, ConfigError, FilterError
from facechain.gan.models.checkpoints import load_generator, save_generator
from facechain.gan.models.config import hash_of_parts
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import (
    ASSETS,
    EARLIER,
    open_generator,
)
from facechain.gan.models.generators.regenerate_image import RegisteredImage, regenerate
from facechain.gan.models.networks import make_generator
from facechain.gan.models.presets import TINY
from facechain.gan.producing.batch_records import ProducedBatch
from facechain.gan.producing.clusters import files
from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters
from facechain.gan.producing.filtering.release_filter import FilterDecision
from facechain.gan.producing.imagestore import ImageStore
from facechain.gan.producing.options import BatchOptions
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.training_files import Coverage
from facechain.media.errors import MarkError
from facechain.media.marks.mark_summary import read_marks
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.media.pixels.png_encoding import encode_png
from facechain.media.watermark.embedding_v1 import embed_v1
from facechain.media.watermark.interface import BUILT_IN_WATERMARKS
from facechain.media.watermark.reading import read_whole
from facechain.media.watermark.registration_code import watermark_code
from support.batch_folders import make_batch
from support.marking import marker

pytestmark = pytest.mark.usefixtures("small_charts")

SEED = b"\x05" * 32


class DarkFilter:
    """Rejects images that are brighter than a level; a real rule, simple enough to predict."""

    name, reference_digest, held_sets = "dark", None, frozenset()
    framing_warning, coverage = None, Coverage(reference=FilterReference.OTHER)

    def __init__(self, level: float) -> None:
        self.level = level

    def check(self, images: Pixels, _gpu: object = None) -> FilterDecision:
        return FilterDecision(accepted=images.mean(axis=(1, 2, 3)) <= self.level)

    def facts(self) -> dict[str, object]:
        return {"level": self.level}


def options(**changes: object) -> BatchOptions:
    fields: dict[str, object] = {
        "count": 30,
        "seed": SEED,
        "micro_batch": 8,
        "clustering": ClusteringOptions(clusters=6, components=8),
        "duplicate_rms": 0.0,
    }
    return BatchOptions(**(fields | changes))  # type: ignore[arg-type]


def make(run_folder: Path, out: Path, cpu: Device, **changes: object) -> ProducedBatch:
    parts = {name: changes.pop(name, None) for name in ("release_filter", "store", "mark")}
    return make_batch(out, run_folder, options(**changes), **parts)


def test_batch_folder_agrees_with_its_images(run_folder: Path, cpu: Device, tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path / "store"))
    batch = make(run_folder, tmp_path / "batch", cpu, store=store)
    folder = batch.path
    told = json.loads((folder / "batch.json").read_text())
    records = Records((folder / "records.bin").read_bytes())
    files = sorted((folder / "images").iterdir())
    assert told["count"] == batch.count == len(records) == len(files) == 30
    assert (told["width"], told["height"]) == (16, 16)
    perceptual = (folder / "perceptual.bin").read_bytes()
    for number, (record, file) in enumerate(zip(records, files, strict=True)):
        data = file.read_bytes()
        pixels = decode_image(data)
        assert file.name == f"{record.generator_index:08d}.png"
        assert record.pixel_hash == pixel_hash(pixels)
        assert record.file_hash == hashlib.sha256(data).digest()
        assert perceptual[number * 32 : number * 32 + 32] == perceptual_hash(pixels)
        assert store.get(record.file_hash) == data
        assert record.cluster < batch.clusters
    manifest = (folder / "manifest.json").read_bytes()
    assert told["manifest_sha256"] == hashlib.sha256(manifest).hexdigest()
    names = [item["name"] for item in json.loads(manifest)["objects"]]
    assert names == [record.file_hash.hex() for record in records]
    assert told["seed"] == SEED.hex()


def test_without_a_filter_the_batch_says_none(run_folder: Path, cpu: Device, tmp_path: Path) -> None:
    batch = make(run_folder, tmp_path / "batch", cpu)
    told = json.loads((batch.path / "batch.json").read_text())
    assert batch.filter == "none"
    assert told["filter"] is None
    labels = [stage["label"] for stage in told["stages"]]
    assert labels == ["dataset", "training", "generation", "clustering"]
    assert (told["model"], told["clustering"]) == ("training", "clustering")


def test_filtered_images_leave_before_anything_else(run_folder: Path, cpu: Device, tmp_path: Path) -> None:
    loaded, _ = open_generator(run_folder)
    renderer = Renderer(loaded, seed=SEED, device=cpu, micro_batch=8)
    brightness = [float(pixels.mean()) for _, pixels in renderer.render(range(64))]
    level = float(np.median(brightness))
    batch = make(run_folder, tmp_path / "batch", cpu, release_filter=DarkFilter(level))
    told = json.loads((batch.path / "batch.json").read_text())
    indices = [r.generator_index for r in Records((batch.path / "records.bin").read_bytes())]
    dark = [index for index, mean in enumerate(brightness) if mean <= level]
    assert indices[: len(dark)] == dark[:30]
    assert batch.rejected > 0
    record = told["stages"][-2]
    assert (told["filter"], record["label"], record["inputs"]) == ("filter", "filter", ["generation"])
    assert ["rejected", str(batch.rejected)] in record["details"]
    assert told["stages"][-1]["inputs"] == ["filter"]


def test_a_filter_that_rejects_everything_ends_the_run(run_folder, cpu, tmp_path):
    with pytest.raises(FilterError, match="memorised"):
        make(run_folder, tmp_path / "batch", cpu, count=6, release_filter=DarkFilter(-1.0))


def test_duplicates_are_replaced_by_further_images(loaded, run_folder, cpu, tmp_path):
    renderer = Renderer(loaded, seed=SEED, device=cpu, micro_batch=8)
    images = renderer.render_micro_batch(0)
    closest = min(
        float(np.sqrt(((images[a].astype(float) - images[b]) ** 2).mean()))
        for a in range(8)
        for b in range(a)
    )
    batch = make(run_folder, tmp_path / "batch", cpu, count=8, duplicate_rms=closest + 0.01)
    assert batch.duplicates >= 1
    assert len(set(batch.images)) == 8
    assert int(batch.images[-1].stem) >= 8


def test_same_seed_same_folder(run_folder: Path, cpu: Device, tmp_path: Path, monkeypatch) -> None:
    for name in ("cluster_scatter", "cluster_composition", "size_histogram"):  # not the remembered ones
        monkeypatch.setattr(files, name, getattr(plots, name))
    first = make(run_folder, tmp_path / "a", cpu).path
    second = make(run_folder, tmp_path / "b", cpu).path
    for path in sorted(first.rglob("*")):
        if path.is_file():
            assert path.read_bytes() == (second / path.relative_to(first)).read_bytes(), path.name


def test_private_batch_folder_has_no_seed_and_no_perceptual_hashes(
    run_folder: Path, cpu: Device, tmp_path: Path
) -> None:
    folder = make(run_folder, tmp_path / "batch", cpu, public=False).path
    assert not (folder / "perceptual.bin").exists()
    assert SEED.hex() not in (folder / "batch.json").read_text()


def test_a_model_on_chain_is_referred_to_by_its_statement(
    run_folder: Path, cpu: Device, tmp_path: Path
) -> None:
    folder = make(run_folder, tmp_path / "batch", cpu, model_statement="ab" * 32).path
    told = json.loads((folder / "batch.json").read_text())
    assert told["model"] == "ab" * 32
    assert [stage["label"] for stage in told["stages"]] == ["generation", "clustering"]
    assert told["stages"][0]["inputs"] == ["ab" * 32]


def test_an_existing_folder_is_not_overwritten(run_folder: Path, cpu: Device, tmp_path: Path) -> None:
    make(run_folder, tmp_path / "batch", cpu)
    with pytest.raises(BatchFolderError, match="exists"):
        make(run_folder, tmp_path / "batch", cpu)
    assert not list(tmp_path.glob(".*"))


def test_embedded_generator_is_small_complete_and_described() -> None:
    loaded, stages = open_generator(None)
    assert loaded.path.stat().st_size <= 16 * 2**20
    start, _ = open_generator(EARLIER / f"{dict(stages[1].details)['start_sha256']}.safetensors")
    assert start.digest.hex() == loaded.config.start_sha256
    recipe = (ASSETS / "recipe.sh").read_text()
    parts = " ".join(word for word in recipe.split() if len(word) == 64 and word.isalnum())
    assert hash_of_parts(parts) == start.config.start_sha256
    assert (EARLIER / f"{parts.split()[0]}.safetensors").is_file()
    assert stages[1].artifact == loaded.digest
    card = (ASSETS / "MODEL_CARD.md").read_text()
    assert "non-commercial" in card
    assert f"{loaded.images_seen:,}" in card


def test_a_missing_generator_is_refused(tmp_path: Path) -> None:
    with pytest.raises(CheckpointError):
        open_generator(tmp_path / "missing")


def test_marked_files_are_what_is_registered(run_folder: Path, cpu: Device, tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path / "store"))
    with marker() as mark:
        folder = make(run_folder, tmp_path / "batch", cpu, count=8, store=store, mark=mark).path
    batch = read_batch(folder)  # which compares records, manifest and looks with the files
    loaded, _ = open_generator(run_folder)
    again = dict(Renderer(loaded, seed=SEED, device=cpu, micro_batch=8).render(range(8)))
    for name, record in zip(batch.names, batch.records, strict=True):
        data = (folder / name).read_bytes()
        assert record.file_hash == hashlib.sha256(data).digest()
        assert store.get(record.file_hash) == data
        unmarked = encode_png(again[record.generator_index])
        assert record.pixel_hash == pixel_hash(decode_image(unmarked))
        registration = read_marks(data)["manifest"]["registration"]
        assert registration["unmarked_file"] == hashlib.sha256(unmarked).hexdigest()


def test_watermarks_lead_to_the_records(cpu, tmp_path):
    config = replace(
        TINY,
        generator=replace(TINY.generator, resolution=256, widths=(8, 4, 4, 4, 4, 4), attention=()),
        discriminator=replace(TINY.discriminator, resolution=256, widths=(4,) * 6),
    )
    file = tmp_path / "large.safetensors"
    save_generator(file, make_generator(config.generator), config, images_seen=0)
    clustering = ClusteringOptions(clusters=1, components=1)
    batch = make(
        file,
        tmp_path / "batch",
        cpu,
        count=2,
        clustering=clustering,
        micro_batch=2,
        watermarks=BUILT_IN_WATERMARKS,
    )
    assert batch.without_watermark == 0
    folder = read_batch(batch.path)
    for name, record in zip(folder.names, folder.records, strict=True):
        pixels = decode_image((batch.path / name).read_bytes())
        assert read_whole(pixels).code == watermark_code(SEED, record.generator_index)

    loaded, index = load_generator(file), record.generator_index
    ((_, plain),) = Renderer(loaded, seed=SEED, device=cpu, micro_batch=2).render([index])
    as_released = np.asarray(embed_v1(Image.fromarray(plain), watermark_code(SEED, index)))
    for registered in (record.pixel_hash, pixel_hash(decode_image(encode_png(as_released)))):
        image = RegisteredImage(
            pixel_hash=registered, model=loaded.digest, seed=SEED, index=index, micro_batch=2
        )
        assert regenerate(image, generator=file, device="cpu", trustmarks=None).is_exact


def test_small_images_carry_no_watermark_and_nothing_is_rendered(run_folder, cpu, tmp_path):
    with pytest.raises(MarkError, match="it is 16 x 16"):
        make(run_folder, tmp_path / "batch", cpu, watermarks=BUILT_IN_WATERMARKS)


def test_withheld_images_reach_neither_folder_nor_store(run_folder, cpu, tmp_path):
    clustering = ClusteringOptions(
        clusters=6, components=8, k_min_cluster_size=5, small=SmallClusters.WITHHOLD
    )
    made = make(
        run_folder, tmp_path / "batch", cpu, clustering=clustering, store=ImageStore(str(tmp_path / "store"))
    )
    assert made.withheld > 0
    stored = {file.name for file in (tmp_path / "store").glob("??/*")}
    files = [file.read_bytes() for file in (tmp_path / "batch" / "images").iterdir()]
    assert stored == {hashlib.sha256(data).hexdigest() for data in files}
    assert len(files) == made.count == 30 - made.withheld


def test_more_clusters_than_images_are_refused_before_anything_is_rendered(
    run_folder, cpu, tmp_path, monkeypatch
):
    monkeypatch.setattr(Renderer, "render_micro_batches", lambda *_: pytest.fail("it began"))
    with pytest.raises(ConfigError, match="more clusters than images"):
        make(run_folder, tmp_path / "batch", cpu, count=5)
