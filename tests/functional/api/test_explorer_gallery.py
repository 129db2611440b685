"""The pages on which people browse, and the thumbnails that they show."""

import io
import re
from pathlib import Path
from urllib.request import urlopen

import numpy as np
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.payloads import Retract
from facechain.node.explorer.gallery_data import rank_by_typicality
from facechain.node.explorer.thumbnails import SIDE_PIXELS, make_thumbnail
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.system.data_dir import DataDir
from support.api import register, serve, write_objects
from support.api_thread import ApiThread
from support.chain import SUBMITTER, make_genesis, seed
from support.commands import Capture, output
from support.pictures import encode_png, make_picture, picture_batch


async def test_browsing_leads_from_batches_to_clusters_models_and_producers(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        assert "Nothing has been registered" in await served.page("/gallery")
        told = await register(served.node, 20)
        await served.node.put(SUBMITTER, *picture_batch([make_picture(80)], public=False))
        await served.node.seal()
        write_objects(tmp_path, told.pictures)
        page = await served.page("/gallery")
        assert page.index("private") < page.index("20 images")
        assert page.count('<img class="face') == 12
        clusters = f"/gallery/{told.batch.id.hex()}"
        assert f'href=".{clusters}"' in page
        assert (await served.page(clusters)).count("4 images") == 5
        assert (await served.page(f"{clusters}?cluster=2")).count('<img class="face') == 4
        await served.page(f"/gallery/{seed('x').hex()}", status=404)
        models = await served.page("/models")
        assert models.index("blob-gan") < models.index("no differential privacy")
        assert f'href="./gallery?author={SUBMITTER.public.hex()}"' in await served.page("/producers")
        assert "20 images" in await served.page(f"/account/{SUBMITTER.public.hex()}")


async def test_images_that_may_show_anything_are_not_called_faces(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        told = await register(served.node)
        write_objects(tmp_path, told.pictures)
        batch, image = told.batch.id.hex(), told.pictures[0].pixel_hash.hex()
        lists = ("/", "/gallery", "/models", "/producers", "/block/1", "/detect")
        for path in (*lists, f"/gallery/{batch}", f"/statement/{batch}", f"/image/{image}"):
            page = re.sub('(class|id|aria-labelledby)=".*?"|/faces/user-17', "", await served.page(path))
            page = page.replace(
                "ledger of synthetic faces and other AI-generated images", ""
            )  # about facechain
            assert (path, re.findall(r"(?i).{0,30}\b(?:faces?|real person)\b", page)) == (path, [])


async def test_a_withdrawn_model_takes_its_faces_out_of_the_gallery(tmp_path: Path) -> None:
    async with serve(objects=tmp_path) as served:
        told = await register(served.node)
        write_objects(tmp_path, told.pictures)
        assert '<img class="face' in await served.page("/models")
        await served.node.put(SUBMITTER, Retract(target=told.training.id, record=None, reason="<leaks>"))
        await served.node.seal()
        for path in ("/", "/gallery", "/models"):
            assert '<img class="face' not in await served.page(path)
        assert "&lt;leaks&gt;" in await served.page("/models")


async def test_thumbnails_are_made_of_what_the_node_holds(tmp_path: Path) -> None:
    large = encode_png(np.zeros((600, 300, 3), np.uint8))
    assert Image.open(io.BytesIO(make_thumbnail(large).data)).size == (SIDE_PIXELS // 2, SIDE_PIXELS)
    assert make_thumbnail(b"no picture") is None
    async with serve(objects=tmp_path) as served:
        told = await register(served.node, 1)
        address = f"{served.server.url}/thumbnail/{told.pictures[0].file_hash.hex()}"
        async with served.session.get(address) as response:
            assert response.status == 404
        write_objects(tmp_path, told.pictures)
        for _ in range(2):  # made, then kept
            async with served.session.get(address) as response:
                assert (response.status, response.content_type) == (200, "image/png")
                shown = Image.open(io.BytesIO(await response.read()))
                assert shown.tobytes() == Image.open(io.BytesIO(told.pictures[0].data)).tobytes()


def test_the_middle_of_a_cluster_is_what_most_of_it_have_in_common() -> None:
    looks = np.array([[0b11110000], [0b11100000], [0b10101010], [0b00001111]], np.uint8)
    found = list(rank_by_typicality(np.array([4, 4, 1, 4], np.uint16), looks))
    assert [(name, list(numbers), spread) for name, numbers, spread in found] == [
        (1, [2], 0.0),
        (4, [1, 0, 3], 8 / 3),
    ]


async def test_browsers_get_a_page_for_a_wrong_address() -> None:
    async with serve() as served:
        for accept, kind in (("text/html,*/*", "text/html"), ("*/*", "application/problem+json")):
            url = f"{served.server.url}/imag/1"
            async with served.session.get(url, headers={"Accept": accept}) as response:
                assert (response.status, response.content_type) == (404, kind)
                assert (b"There is no page" in await response.read()) is (kind == "text/html")


def test_an_operator_hides_a_picture_from_visitors_and_peers(tmp_path: Path, capsys: Capture) -> None:
    objects, data, picture = tmp_path / "objects", tmp_path / "data", make_picture(1)
    folders = ImageFolders.at(objects, fetched_bytes=0, hidden=DataDir(root=data).hidden_pictures)
    file = tmp_path / "face.png"
    file.write_bytes(picture.data)
    with ApiThread(make_genesis(heartbeat_ms=0), objects=objects, images=folders) as node:
        node._call(node.node.put(SUBMITTER, *picture_batch([picture])))
        node.seal()
        write_objects(objects, (picture,))
        for word, hidden in (("hide", [picture.file_hash.hex()]), ("show", [])):
            options = ("--api", node.url, "--data-dir", str(data))
            assert run(["node", "picture", word, str(file), *options]) == 0
            capsys.readouterr()
            assert output(capsys, "node", "picture", "list", "--data-dir", str(data)) == hidden
            assert folders.held([picture.file_hash]) == ([] if hidden else [0])
            with urlopen(f"{node.url}/gallery") as page:
                assert (b"erased or hidden" in page.read()) is bool(hidden)
        assert run(["node", "picture", "hide", "ab" * 32, *options]) == 1
