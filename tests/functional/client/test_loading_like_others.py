"""`ImageDataset` gives what `datasets` and torchvision give, and PyTorch can collate all of it."""

import datetime as dt
import io
import json
import math
import subprocess
import sys

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import torch
from PIL import Image, PngImagePlugin
from torch.utils.data import DataLoader
from torchvision import transforms
from torchvision.datasets import ImageFolder
from torchvision.transforms import v2

from facechain.client import ImageDataset, UsageError
from facechain.media.files.listed_paths import OWN_LIST
from facechain.media.pixels.pixel_hashing import decode_image
from support.folder_trees import image, list_of, write_tree
from support.image_files import png_of, tiff_of

MISSING = ImageDataset.MISSING
NOISE = np.random.default_rng(0).integers(0, 256, (24, 32, 3), np.uint8)


def published(folder, images, attachments=None):
    """Write a folder as `fetch` does, but without a proof. `images` is their names, or a dict with their files."""
    if isinstance(images, str):
        images = {name: image(at) for at, name in enumerate(images.split())}
    files = {
        name: data.encode() if isinstance(data, str) else data for name, data in (attachments or {}).items()
    }
    return write_tree(folder, images | files | {OWN_LIST: list_of(images, files)})


def json_lines(*rows):
    return "".join(json.dumps(row) + "\n" for row in rows)


def parquet(columns, metadata=None):
    file = io.BytesIO()
    pq.write_table(pa.table(columns, metadata=metadata), file)
    return file.getvalue()


CSV = (
    'file_name,Hair Colour,age,score,hat\n1.png,"red, ""dyed""\nor not",20,0.1,True\n0.png,grey,21,2,False\n'
)
ROWS = (
    {"file_name": "1.png", "Age": 2**53 + 1, "box": [1, 2], "tags": ["a"], "pose": {"yaw": 0.5}},
    {"file_name": "./0.png", "Age": 5, "box": [3, 4], "tags": ["a", "b"], "pose": {"yaw": 1}},
)
CLASSES = {"info": {"features": {"mood": {"_type": "ClassLabel", "names": ["sad", "calm"]}}}}
LAYOUTS = {
    "csv": ("0.png 1.png", {"metadata.csv": CSV, "predictions.csv": "file_name,age,sure\n0.png,60,1\n"}),
    "jsonl": ("0.png 1.png", {"metadata.jsonl": json_lines(*ROWS)}),
    "parquet": (
        "a/0.png b/1.png",
        {
            "metadata.parquet": parquet(
                {"file_name": ["b/1.png", "a/0.png"], "code": ["007", "8"], "mood": [0, 1]},
                {"huggingface": json.dumps(CLASSES)},
            )
        },
    ),
    "splits": (
        "train/0.png train/1.png test/0.png test/1.png",
        {"train/metadata.csv": CSV, "test/metadata.csv": CSV.replace("20", "30")},
    ),
    "pairs": ("0.png 1.png", {"metadata.csv": "left_file_name,right_file_name,same\n0.png,1.png,1\n"}),
    "classes": ("Zoe/0.png ann/0.png 007/0.png", {"Masks/0.png": image(9)}),
    "classes_in_splits": ("train/a/0.png train/c/0.png test/b/0.png test/c/0.png x.png", {}),
    "no_classes": ("a/0.png b/0.png b/c/0.png", {}),
}
LOAD = """
import json, os, sys
import datasets

def rows(folder):
    for split in datasets.load_dataset(folder).values():
        files = [name for name, kind in split.features.items() if isinstance(kind, datasets.Image)]
        for row in split.data.to_pylist():
            paths = [row.pop(name)["path"] for name in files]
            yield from ((os.path.relpath(path, folder), row) for path in paths)

print(json.dumps({folder: dict(rows(folder)) for folder in sys.argv[1:]}))
"""


def test_each_image_gets_the_row_that_datasets_gives_it(tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    monkeypatch.setenv("USE_TORCH", "0")
    folders = [str(published(tmp_path / name, *layout)) for name, layout in LAYOUTS.items()]
    done = subprocess.run([sys.executable, "-c", LOAD, *folders], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    for folder, theirs in json.loads(done.stdout).items():
        data_set = ImageDataset(folder)
        ours = dict(zip(data_set.names, data_set.labels, strict=True))
        ours.pop("x.png", None)  # `datasets` leaves out an image that is in no split
        theirs.pop("Masks/0.png", None)  # and we leave out one that is not registered
        assert ours == theirs, folder
    assert ImageDataset(tmp_path / "classes").classes == ("007", "Masks", "Zoe", "ann")


@pytest.mark.parametrize(
    "values, filled",
    [
        ([None, 2**60 + 1, -1], [MISSING, 2**60 + 1, -1]),
        ([None, 1, 0.1], [math.nan, 1.0, 0.1]),
        ([None, True, False], [MISSING, 1, 0]),
        ([None, "a", 5], ["", "a", "5"]),
        ([None, None, None], ["", "", ""]),
        ([None, [1, 2], [None, 2.5]], [[MISSING, math.nan], [1, 2.0], [MISSING, 2.5]]),
        ([None, [[1, 2]], [[3, 4]]], [[[MISSING, MISSING]], [[1, 2]], [[3, 4]]]),
        (
            [None, {"a": 1}, {"b": "x"}],
            [{"a": MISSING, "b": ""}, {"a": 1, "b": ""}, {"a": MISSING, "b": "x"}],
        ),
        ([None, [1], [2, 3]], [[], [1], [2, 3]]),
    ],
)
def test_gap_has_the_type_and_shape_of_its_column_in_every_batch(tmp_path, values, filled):
    table = json_lines(*({"file_name": f"{at}.png", "x": value} for at, value in enumerate(values)))
    data_set = ImageDataset(published(tmp_path, "0.png 1.png 2.png", {"metadata.jsonl": table}))
    assert repr([labels["x"] for labels in data_set.labels]) == repr(filled)
    loader = DataLoader(data_set, batch_sampler=[[0, 1], [1, 0], [1, 2], [0, 0]])
    batches = [labels["x"] for _, labels in loader]
    assert len({getattr(batch, "dtype", type(batch)) for batch in batches}) == 1


def test_spawned_worker_collates_lists_of_different_lengths(tmp_path):
    data_set = ImageDataset(published(tmp_path, "0.png 1.png", {"metadata.jsonl": json_lines(*ROWS)}))
    ((_, labels),) = DataLoader(data_set, batch_size=2, num_workers=1, multiprocessing_context="spawn")
    assert labels["tags"] == [["a", "b"], ["a"]]
    assert labels["Age"].tolist() == [5, 2**53 + 1]


def test_dates_and_deep_structures_become_text(tmp_path):
    files = {
        "labels.parquet": parquet({"file_name": ["0.png"], "day": [dt.date(2026, 5, 3)]}),
        "0.json": '{"deep": ' + "[" * 900 + "]" * 900 + "}",
    }
    ((_, labels),) = DataLoader(ImageDataset(published(tmp_path, "0.png", files)))
    assert labels["day"] == ["2026-05-03"]
    assert "'[[[" in repr(labels["deep"])


def test_error_about_labels_says_how_to_choose_a_table_or_do_without(tmp_path):
    folder = published(tmp_path, "0.png", {"a.csv": "file,age\n0.png,1", "b.csv": "file,age\n0.png,2"})
    with pytest.raises(UsageError, match=r"a\.csv line 2 and b\.csv line 2 disagree.*labels=False"):
        ImageDataset(folder)
    assert ImageDataset(folder, labels="b.csv").labels == ({"age": 2},)
    assert ImageDataset(folder, labels=False).labels == ({},)
    (folder / "mine.csv").write_text("file,age\n0.png,3")
    assert ImageDataset(folder, labels=["mine.csv"]).labels == ({"age": 3},)


def test_batch_with_a_broken_table_loads_without_labels_from_the_home_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    write_tree(tmp_path / "batch", {"images/00000000.png": image(0), "metadata.jsonl": b"{broken"})
    with pytest.raises(UsageError, match=r"metadata\.jsonl line 1 is not a JSON object"):
        ImageDataset("~/batch")
    assert ImageDataset("~/batch", labels=False).names == ("images/00000000.png",)


def saved(kind, mode="RGB", **options):
    file = io.BytesIO()
    Image.fromarray(NOISE).convert(mode).save(file, kind, **options)
    return file.getvalue()


def test_whatever_can_be_registered_loads_with_its_registered_pixels(tmp_path):
    text, turned, deep = PngImagePlugin.PngInfo(), Image.Exif(), NOISE.astype(np.uint16) * 257
    text.add_text("Comment", "x" * 1_500_000, zip=True)
    turned[0x0112] = 6
    pytest.importorskip("pillow_heif").register_heif_opener()
    files = {
        **{
            f"a.{kind}": saved(kind) for kind in ("png", "jpeg", "gif", "bmp", "tiff", "webp", "avif", "heif")
        },
        **{f"{mode}.png": saved("png", mode) for mode in ("1", "L", "P", "LA", "RGBA")},
        **{f"turned.{kind}": saved(kind, exif=turned.tobytes()) for kind in ("png", "jpeg", "tiff", "webp")},
        "cmyk.jpg": saved("jpeg", "CMYK"),
        "damaged_exif.jpg": saved("jpeg", exif=b"Exif\0\0no directory here", dpi=(72, 72)),
        "long_text.png": saved("png", pnginfo=text),
        "deep.png": png_of(deep),
        "deep_grey.png": png_of(deep[..., :1]),
        "deep.tiff": tiff_of(deep),
        "animated.png": saved("png", save_all=True, append_images=[Image.fromarray(~NOISE)]),
    }
    data_set = ImageDataset(published(tmp_path, files))
    for name, (pixels, _) in zip(data_set.names, data_set, strict=True):
        assert np.array_equal(pixels, decode_image(files[name]).to_array()), name
        assert pixels.flags.writeable


def test_batch_has_the_same_items_as_single_lookups_also_in_a_subclass(tmp_path):
    class Flipped(ImageDataset):
        def __getitem__(self, index):
            pixels, labels = super().__getitem__(index)
            return pixels[::-1].copy(), labels

    folder = published(tmp_path, {"a/0.png": image(0), "a/1.jpg": image(1, kind="JPEG"), "b/2.png": image(2)})
    for data_set in (ImageDataset(folder), Flipped(folder)):
        ((pixels, labels),) = DataLoader(data_set, batch_sampler=[[2, 1, 0, 2] * 8])
        assert np.array_equal(pixels, [data_set[index][0] for index in (2, 1, 0, 2) * 8])
        assert labels["label"].tolist() == [1, 0, 0, 1] * 8


def test_damaged_image_is_named(tmp_path):
    data_set = ImageDataset(published(tmp_path, {"a.png": saved("png")[:500], "b.jpg": saved("jpeg")[:700]}))
    for index, name in enumerate(data_set.names):
        with pytest.raises(UsageError, match=f"cannot load .*{name}: the image is damaged"):
            data_set[index]


@pytest.mark.parametrize(
    "transform",
    [
        transforms.Compose([transforms.Resize(16), transforms.ToTensor()]),
        v2.Compose([v2.Resize(16), v2.ToImage(), v2.ToDtype(torch.float32, scale=True)]),
        lambda image: v2.ToImage()(v2.Resize(16)(image)),
    ],
    ids=["version 1", "version 2", "wrapped"],
)
def test_transform_gives_what_it_gives_in_image_folder(tmp_path, transform):
    folder = published(tmp_path, "a/0.png b/0.png")
    pairs = zip(ImageDataset(folder, transform), ImageFolder(folder, transform), strict=True)
    for (ours, labels), (theirs, label) in pairs:
        assert ours.shape == (3, 16, 16)
        assert torch.equal(ours, theirs)
        assert labels == {"label": label}
