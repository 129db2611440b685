"""A split zip is named as one, and the page of a set in shards offers nothing that cannot work."""

import os
import urllib.request

import pytest

from facechain.cli.main import run
from support.commands import output
from support.folder_trees import image, write_tree, zipped

pytestmark = pytest.mark.usefixtures("image_node", "mixed_folders")

WHOLE = zipped({f"{number}.png": image(number) for number in range(4)})
SPLIT = {"a.z01": b"PK\x07\x08" + WHOLE[:900], "a.zip": WHOLE[900:-18] + b"\x01\x00\x01\x00" + WHOLE[-14:]}
CUT = {"a.zip.001": WHOLE[:900], "a.zip.002": WHOLE[900:]}
SUBMIT = ("submit", "--key", "sam", "--wait", "1", "--batch")
HOSTED = ("--publish-folder", "--no-objects")


@pytest.mark.parametrize(
    "parts, name", [(SPLIT, "a.zip"), (SPLIT, "a.z01"), ({"a.z02": WHOLE[:900]}, "a.z02"), (CUT, "a.zip.001")]
)
def test_split_zip_is_named(parts, name, tmp_path, capsys):
    folder = write_tree(tmp_path / "ours", parts)
    for command in (
        (*SUBMIT, folder, *HOSTED),
        (*SUBMIT, folder / name),
        ("verify", folder / name),
        ("audit", folder / name),
    ):
        assert run(list(map(str, command))) != 0
        assert "split zip" in " ".join("".join(capsys.readouterr()).split()), command


def test_pages_of_a_set_in_shards_have_no_loader_and_no_empty_tiles(tmp_path, capsys):
    folder = write_tree(tmp_path / "ours", {"a.zip": WHOLE})
    receipt = output(capsys, *SUBMIT, str(folder), *HOSTED, "--model", "Ours")
    part = receipt["parts"][0]
    clusters = f"gallery/{part['id']}"
    paths = ("", "gallery", "models", f"block/{part['height']}", clusters, f"{clusters}?cluster=65535")
    node = os.environ["FACECHAIN_API"]
    for address in (*(f"{node}/{path}" for path in paths), receipt["link"]):
        with urllib.request.urlopen(address) as answer:
            page = answer.read().decode()
        assert ("face absent" in page, "load_dataset" in page) == (False, False), address
    assert "Images inside shards are not shown" in page
