"""Produced and fetched batches as data sets for training."""

import io
import json
import math
import pickle
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.client import ClientError, ImageDataset, NodeClient, UsageError
from facechain.gan import produce
from support.chain import SUBMITTER
from support.folder_trees import image, write_tree
from support.submitting import images, produced


@pytest.fixture
def client(image_node, tmp_path):
    with NodeClient(
        image_node.url, token=image_node.token, network=image_node.genesis.network_id.hex()
    ) as node:
        yield node


def test_fetched_batch_has_labels_and_leaves_out_a_withdrawn_image(client, tmp_path):
    batch, copy = produced(tmp_path / "batch"), tmp_path / "copy"
    receipt = client.submit(batch, key=SUBMITTER, wait=1)
    client.fetch(receipt.batch, copy)
    assert len(ImageDataset(copy)) == 4
    client.retract(batch / "images/00000000.png", key=SUBMITTER, reason="a test", wait=1)
    client.fetch(receipt.batch, copy)
    data_set = pickle.loads(pickle.dumps(ImageDataset(copy, transform=np.flipud)))
    pixels, labels = data_set[0]
    assert len(data_set) == 3
    with Image.open(batch / "images/00000001.png") as file:
        assert np.array_equal(pixels, np.flipud(file))
    assert labels["cluster"] == client.audit(copy / data_set.names[0]).provenance.record.cluster


def test_result_of_fetch_is_taken_as_its_folder(client, tmp_path):
    receipt = client.submit(produced(tmp_path / "batch"), key=SUBMITTER, wait=1)
    fetched = client.fetch(receipt.batch, tmp_path / "copy")
    assert len(ImageDataset(fetched)) == 4
    assert client.audit_batch(fetched).exit_code == 0


def test_published_folder_has_the_labels_of_its_own_table(client, tmp_path):
    folder = images(tmp_path / "own", 2)
    first, second = sorted(path.name for path in folder.iterdir())
    (folder / "labels.csv").write_text(f"File;Age\n{second};young\n")
    client.fetch(client.submit(folder, key=SUBMITTER, wait=1, publish_folder=True).batch, tmp_path / "copy")
    data_set = ImageDataset(tmp_path / "copy")
    assert data_set.names == (first, second)
    assert [labels for _, labels in data_set] == [{"age": ""}, {"age": "young"}]


def test_rows_that_lead_elsewhere_are_ignored_and_gaps_are_filled(tmp_path):
    (tmp_path / "set").mkdir()
    first, second = sorted(f"images/{path.name}" for path in images(tmp_path / "set/images", 2).iterdir())
    rows = [{"file_name": first, "score": 0.5}, {"file_name": second}, {"file_name": f"../set/{first}"}]
    Path(tmp_path, "set/metadata.jsonl").write_text("\n".join(map(json.dumps, rows)))
    data_set = ImageDataset(tmp_path / "set")
    assert data_set.names == (first, second)
    assert math.isnan(data_set[1][1]["score"])


def test_other_folder_is_a_usage_error(tmp_path):
    with pytest.raises(UsageError, match="`produce` or `fetch`"):
        ImageDataset(images(tmp_path / "plain", 1))


def test_spawned_workers_load_every_image(tmp_path):
    from torch.utils.data import DataLoader

    data_set = ImageDataset(produce(tmp_path / "batch", count=4, data_dir=tmp_path / "data"))
    loader = DataLoader(data_set, batch_size=4, num_workers=1, multiprocessing_context="spawn")
    ((pixels, labels),) = loader
    assert np.array_equal(pixels, [item for item, _ in data_set])
    assert labels["cluster"].tolist() == [item["cluster"] for item in data_set.labels]


def test_withdrawn_batch_is_not_loaded_although_its_files_stay(client, tmp_path):
    receipt = client.submit(produced(tmp_path / "batch"), key=SUBMITTER, wait=1)
    client.fetch(receipt.batch, tmp_path / "copy")
    client.retract(receipt.batch, key=SUBMITTER, reason="a test", wait=1)
    with pytest.raises(ClientError, match="cannot fetch"):
        client.fetch(receipt.batch, tmp_path / "copy")
    with pytest.raises(UsageError, match="apart from removed ones"):
        ImageDataset(tmp_path / "copy")


@pytest.mark.parametrize("method", ["audit_many", "detect_many"])
def test_several_images_are_not_taken_from_an_open_file_or_from_pillow(client, method):
    for given in (io.BytesIO(b"a\nb"), [Image.new("RGB", (8, 8))]):
        with pytest.raises(UsageError, match="one of several images"):
            list(getattr(client, method)(given))


def test_row_of_a_missing_image_is_not_given_to_its_namesake(client, tmp_path):
    table = b"file_name,age\ntest/0.png,young\ntrain/0.png,old\n"
    write_tree(tmp_path / "own", {"test/0.png": image(0), "train/0.png": image(1), "metadata.csv": table})
    receipt = client.submit(tmp_path / "own", key=SUBMITTER, wait=1, publish_folder=True, yes=True)
    client.fetch(receipt.batch, tmp_path / "copy")
    (tmp_path / "copy/train/0.png").unlink()
    assert ImageDataset(tmp_path / "copy").labels == ({"age": "young"},)
