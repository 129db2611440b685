"""Finding images in a data set: its clusters, its folders and its published labels."""

import asyncio
import html
import re
import threading
from contextlib import asynccontextmanager
from dataclasses import replace
from hashlib import sha256
from urllib.parse import urlencode

import pytest

from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.image_records import NO_CLUSTER, Record, Records
from facechain.consensus.payloads import Retract
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.limits import READER_THREADS
from facechain.node.explorer import authors_folder, folder_index, set_indexes
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from facechain.node.index import chain_index
from support.api import TOKEN, bearer, register, serve, write_objects
from support.chain import ADMIN, SUBMITTER, make_batch, make_stage
from support.folder_trees import list_of
from support.pictures import make_picture
from support.statements import revoke

PATHS = ["0.png", "cats/0.png", "cats/young/1.png", "cats-2/0.png", "dogs/0.png", "zoe <b>/0.png"]
PICTURES = [make_picture(number) for number in range(len(PATHS))]
LABELS = {
    "page": ["a", "a", "b", "b", "", "<only zoe>"],
    "smile": [True, False, True, None, True, True],
    "person": ["Ann"] * 6,
}
README = b"[table](./labels%20a.csv) [zoe](<zoe \\<b\\>/0.png>) [cats](cats/) [gone](nothing.csv)"
ATTACHMENTS = {"README.md": README, "labels a.csv": b"a,b"}


class PublishedSet:
    """Six images in two parts, with a file list and published labels."""

    def __init__(self, served, parts, hidden):
        self.served, self.parts, self.hidden = served, parts, hidden
        self.path = f"/statement/{parts[1].id.hex()}"

    async def page(self, **query):
        return await self.served.page(f"{self.path}?{urlencode(query)}")

    async def matches(self, **query):
        """Return the positions of the images in the page's grid."""
        grid = (await self.page(**query)).partition('id="images"')[2].partition("</section>")[0]
        hashes = [item.pixel_hash.hex() for item in PICTURES]
        return [hashes.index(digest) for digest in re.findall(r"image/(\w+)", grid)]

    async def choices(self):
        """Return the options of each filter, by its parameter."""
        lists = re.findall(r'<select name="(.*?)">(.*?)</select>', await self.page())
        return {
            name: list(map(html.unescape, re.findall(r">([^<]+)</option>", text)))[1:] for name, text in lists
        }

    async def image_page(self, position):
        return await self.served.page(f"/image/{PICTURES[position].pixel_hash.hex()}")

    async def put(self, payload):
        await self.served.node.put(SUBMITTER, payload)
        await self.served.node.seal()


def public_batch(records):
    payload, header = make_batch(len(records))
    packed = Records.of(records)
    return replace(payload, records=packed), replace(header, records_root=packed.root())


@asynccontextmanager
async def published_set(folder, clusters=(7, 7, 3, 7, 3, 9)):
    objects, hidden = folder / "objects", folder / "hidden"
    file_list = list_of({path: item.data for path, item in zip(PATHS, PICTURES, strict=True)}, ATTACHMENTS)
    labels = PublishedLabels.of([f"{10 + at:08d}" for at in range(6)], LABELS, bytes(32)).encode()
    details = RecordedFile.of(file_list).details(AttachmentKind.FILE_LIST) | RecordedFile.of(labels).details()
    records = [
        Record(
            pixel_hash=item.pixel_hash,
            file_hash=item.file_hash,
            generator_index=10 + at,
            cluster=clusters[at],
        )
        for at, item in enumerate(PICTURES)
    ]
    batches = [public_batch(records[:3]), public_batch(records[3:])]
    group = group_id(header.records_root for _, header in batches)
    write_objects(objects, PICTURES)
    async with serve(
        objects=objects, images=ImageFolders.at(objects, fetched_bytes=0, hidden=hidden)
    ) as served:
        stage = await served.node.put(SUBMITTER, make_stage(StageType.CLUSTERING, title="Pets", **details))
        shared = {"clustering": stage.id, "group": group, "part_count": 2}
        parts = [
            await served.node.put(SUBMITTER, payload, replace(header, part_index=at, **shared))
            for at, (payload, header) in enumerate(batches)
        ]
        await served.node.seal()
        route = f"{served.server.url}/v1/batches/{parts[0].id.hex()}"
        uploads = {
            f"attachments/{sha256(data).hexdigest()}?offset=0&size={len(data)}": data
            for data in (file_list, *ATTACHMENTS.values())
        }
        for address, data in (uploads | {"labels": labels}).items():
            async with served.session.put(f"{route}/{address}", data=data, headers=bearer(TOKEN)) as answer:
                assert answer.ok, await answer.text()
        yield PublishedSet(served, parts, hidden)


def cluster_sizes(page):
    return [tuple(map(int, pair)) for pair in re.findall(r"<b>Cluster (\d+)</b><br>(\d+) image", page)]


async def test_clusters_count_all_parts_and_come_before_the_images(tmp_path):
    async with published_set(tmp_path) as pets:
        page, gallery = await pets.page(), f"/gallery/{pets.parts[0].id.hex()}"
        assert '<a href="#clusters">Clusters</a>' in page
        assert cluster_sizes(page.partition('id="images"')[0]) == [(7, 3), (3, 2), (9, 1)]
        assert cluster_sizes(await pets.served.page(gallery)) == [(7, 3), (3, 2), (9, 1)]
        assert (await pets.served.page(f"{gallery}?cluster=7")).count('<img class="face') == 3
        await pets.put(Retract(target=pets.parts[1].id, record=2, reason=""))
        assert PICTURES[5].file_hash.hex() not in await pets.served.page(gallery)


async def test_set_that_was_never_clustered_claims_no_clusters(tmp_path):
    async with published_set(tmp_path, clusters=[NO_CLUSTER] * 6) as pets:
        assert "cluster" not in (await pets.page()).lower()
        assert "were not sorted into clusters" in await pets.served.page(f"/gallery/{pets.parts[0].id.hex()}")
        assert re.search(r'<b>Clusters</b>\s*<span class="soft">none', await pets.image_page(0))


async def test_folder_filter_includes_subfolders_and_combines_with_others(tmp_path):
    async with published_set(tmp_path) as pets:
        folders = ["(top folder) (1)", "cats (2)", "cats/young (1)", "cats-2 (1)", "dogs (1)", "zoe <b> (1)"]
        assert (await pets.choices())["folder"] == folders
        assert await pets.matches(folder="cats") == [1, 2]
        assert await pets.matches(folder=".") == [0]
        assert await pets.matches(folder="cat") == []
        assert await pets.matches(folder="cats", cluster=3) == [2]
        assert "zoe <b>" not in await pets.page(folder="zoe <b>")


async def test_only_listed_columns_are_filters_and_their_names_cannot_collide(tmp_path):
    async with published_set(tmp_path) as pets:
        choices = await pets.choices()
        assert choices.keys() == {"cluster", "folder", "label.page", "label.smile"}
        assert choices["label.smile"] == ["true (4)", "false (1)"]
        assert await pets.matches(**{"label.page": "b"}) == [2, 3]
        assert await pets.matches(**{"label.page": "b", "label.smile": "true"}) == [2]
        (empty,) = re.findall(r'value="([^"]*)"[^>]*>\(empty\)', await pets.page())
        assert await pets.matches(**{"label.page": empty}) == [4]
        assert await pets.matches(**{"label.person": "Ann"}) == []
        assert "does not offer one of these filters" in await pets.page(**{"label.person": "Ann"})


@pytest.mark.parametrize("removal", ["withdrawn", "erased", "disputed", "hidden", "hidden batch"])
async def test_withheld_image_is_not_matched_or_counted_from_a_warm_index(tmp_path, removal):
    async with published_set(tmp_path) as pets:
        by_folder, by_label = {"folder": "zoe <b>"}, {"label.page": "<only zoe>"}
        assert await pets.matches(**by_folder) == await pets.matches(**by_label) == [5]
        assert "zoe &lt;b&gt;/0.png" in await pets.image_page(5)
        if removal == "withdrawn":
            await pets.put(Retract(target=pets.parts[1].id, record=2, reason=""))
        elif removal == "erased":
            await pets.put(Erasure(batch=pets.parts[1].id, record=2).payload())
        elif removal == "disputed":
            await pets.served.node.put(ADMIN, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=1))
            await pets.served.node.seal(2)
            assert "thumbnail/" not in await pets.served.page("/network") + await pets.served.page("/block/1")
        elif removal == "hidden":
            hide(pets.hidden, PICTURES[5].file_hash)
        else:
            for part in pets.parts:
                hide_statement(pets.hidden, part.id)
        assert await pets.matches(**by_folder) == await pets.matches(**by_label) == []
        page = await pets.page()
        if removal == "disputed":  # the node still serves the file list and the README
            page = page.partition('id="images"')[2].partition('id="files"')[0]
        assert "zoe" not in page.replace("<a>zoe</a>", "")
        assert "zoe" not in await pets.image_page(5)
        if removal in {"withdrawn", "hidden"}:
            assert (await pets.choices())["label.smile"] == ["true (3)", "false (1)"]


async def test_tiles_and_image_pages_tell_folders_apart(tmp_path):
    async with published_set(tmp_path) as pets:
        captions = re.findall(r'<bdi class="file-name".*?>(.*?)</bdi>', await pets.page())
        assert [html.unescape(re.sub("<.*?>", "", text)) for text in captions] == PATHS
        page = await pets.image_page(4)
        assert "<bdi>Pets</bdi>" in page
        assert "<bdi>dogs/0.png</bdi>" in page
        assert "cluster 3</a>" in page


async def test_readme_links_to_the_files_that_the_node_serves(tmp_path):
    async with published_set(tmp_path) as pets:
        page = await pets.page()
        (table,) = re.findall(r'href="\.\.([^"]+)" download="labels a.csv" rel="nofollow">table<', page)
        assert await pets.served.page(table) == "a,b"
        assert (
            f'<a href="../image/{PICTURES[5].file_hash.hex()}?batch={pets.parts[0].id.hex()}">zoe</a>' in page
        )
        assert '<a href="?folder=cats#images">cats</a> <a>gone</a>' in page
        hide(pets.hidden, RecordedFile.of(b"a,b").digest)
        assert "<a>table</a>" in await pets.page()


async def test_large_index_is_built_once_while_pages_do_without_it(tmp_path, monkeypatch):
    may_finish, builds, index_folders = threading.Event(), [], folder_index.index_folders

    def held_back(folders):
        builds.append(threading.current_thread().name)
        assert may_finish.wait(60)
        return index_folders(folders)

    monkeypatch.setattr(folder_index, "index_folders", held_back)
    monkeypatch.setattr(set_indexes, "SMALL_IMAGES", 0)
    monkeypatch.setattr(set_indexes, "WAIT_SECONDS", 0)
    async with published_set(tmp_path) as pets:
        for _ in range(6):  # more than the visitors' threads
            assert "still indexing this data set" in await pets.page(folder="cats")
        may_finish.set()
        monkeypatch.setattr(set_indexes, "WAIT_SECONDS", 60)
        assert await pets.matches(folder="cats") == [1, 2]
        await pets.served.node.seal()
        assert "still indexing" not in await pets.page()
        assert builds == ["api-read-set-indexes_0"]


@pytest.mark.parametrize("limit", ["SMALL_IMAGES", "SMALL_FILE_BYTES"])
async def test_first_visitors_of_a_large_set_do_not_hold_up_others(tmp_path, monkeypatch, limit):
    arrived, may_finish, groups_of = asyncio.Semaphore(0), threading.Event(), authors_folder.groups_of
    loop = asyncio.get_running_loop()

    def held_back(*arguments):
        loop.call_soon_threadsafe(arrived.release)
        assert may_finish.wait(60)
        return groups_of(*arguments)

    monkeypatch.setattr(authors_folder, "groups_of", held_back)
    monkeypatch.setattr(set_indexes, limit, 0)
    monkeypatch.setattr(set_indexes, "LARGE_PAGES_MAX", READER_THREADS)
    async with published_set(tmp_path) as pets:
        visits = [asyncio.create_task(pets.page()) for _ in range(READER_THREADS)]
        try:
            for _ in visits:
                await arrived.acquire()
            assert "Block 1" in await pets.served.page("/block/1")
            async with pets.served.session.get(pets.served.server.url + pets.path) as refused:
                assert refused.status == 503
        finally:
            may_finish.set()
        assert all("Pets" in page for page in await asyncio.gather(*visits))
        assert "Pets" in await pets.page()


async def test_number_of_different_values_is_not_given_once_an_image_is_withheld(tmp_path):
    async with published_set(tmp_path) as pets:
        assert "1 different value" in await pets.page()
        hide(pets.hidden, PICTURES[5].file_hash)
        assert "different value" not in await pets.page()


async def test_page_says_when_there_are_too_many_folders(tmp_path, monkeypatch):
    monkeypatch.setattr(folder_index, "LISTED_MAX", 2)
    async with published_set(tmp_path / "typed") as pets:
        assert "too many to list" in await pets.page()
        assert await pets.matches(folder="cats/") == [1, 2]
    monkeypatch.setattr(folder_index, "NAMES_BYTES_MAX", 100)
    async with published_set(tmp_path / "refused") as pets:
        assert "too many folders, for this node to filter it" in await pets.page()
        assert await pets.matches(folder="cats") == []


async def test_withdrawal_has_its_date_and_block(tmp_path):
    async with published_set(tmp_path) as pets:
        await pets.put(Retract(target=pets.parts[1].id, record=0, reason=""))
        for part in pets.parts:
            await pets.put(Retract(target=part.id, record=None, reason=""))
        dated = r'Withdrawn on <time[^>]*>\d{4}-\d\d-\d\d</time>, in <a href="../block/(\d+)"'
        assert re.findall(dated, await pets.image_page(3)) == ["2"]
        assert re.findall(dated, await pets.image_page(0)) == ["3"]
        assert re.findall(dated, await pets.page()) == ["4"]


@pytest.mark.parametrize("removal", ["withdrawn", "erased", "hidden"])
async def test_removed_image_is_labelled_but_in_no_count_cluster_or_cover(tmp_path, removal):
    async with published_set(tmp_path) as pets:
        await pets.page()
        if removal == "hidden":
            hide(pets.hidden, PICTURES[0].file_hash)
        else:
            part = pets.parts[0].id
            withdrawal, erasure = Retract(target=part, record=0, reason=""), Erasure(batch=part, record=0)
            await pets.put(withdrawal if removal == "withdrawn" else erasure.payload())
        page, gallery = await pets.page(), f"/gallery/{pets.parts[0].id.hex()}"
        assert 'Images <span class="soft">5<' in page
        assert 'Files <span class="soft">7<' in page
        assert f">{removal}</span>" in page.partition('id="images"')[2]
        assert await pets.matches() == [0, 1, 2, 3, 4, 5]
        assert await pets.matches(cluster=7) == [1, 3]
        assert dict(cluster_sizes(page)) == {7: 2, 3: 2, 9: 1}
        assert dict(cluster_sizes(await pets.served.page(gallery))) == {7: 2, 3: 2, 9: 1}
        assert "2 of 3 images" in await pets.served.page("/gallery")
        for path in ("/", "/datasets", "/gallery", gallery, f"{gallery}?cluster=7"):
            assert PICTURES[0].pixel_hash.hex() not in await pets.served.page(path), path
        image = await pets.image_page(0)
        assert removal in re.search("<h1>.*</h1>", image, re.DOTALL)[0]
        assert "Download image" not in image


async def test_image_of_one_part_shows_the_size_of_the_whole_set(tmp_path):
    async with published_set(tmp_path) as pets:
        page = await pets.image_page(4)
        assert "</a>, 6 images" in page
        assert "5 others" in page


async def test_file_that_no_peer_has_gives_no_broken_picture_or_download(tmp_path, monkeypatch):
    async with serve(objects=tmp_path) as served:
        missing = (await register(served.node)).pictures[0]
        monkeypatch.setattr(
            ImageFileStore, "can_show", lambda *_: True
        )  # as when it expects the file at a peer
        address = re.search(r'src="\.\.(/thumbnail/[^"]+)"', await served.page("/block/1"))[1]
        assert b"not on this node" in await served.get_bytes(address)
        page = await served.page(f"/image/{missing.pixel_hash.hex()}")
        assert "is not on this node" in page
        assert "Download image" not in page


async def test_warm_page_of_a_set_does_not_read_the_block_of_its_records(tmp_path, monkeypatch):
    monkeypatch.setattr(chain_index, "LARGE_BODY_BYTES", 0)
    monkeypatch.setattr(chain_index, "MANY_STATEMENTS", 1_000)
    async with published_set(tmp_path) as pets:
        await pets.put(Retract(target=pets.parts[0].id, record=0, reason=""))
        page, read, body = await pets.page(), [], chain_index.ChainReader.body
        monkeypatch.setattr(
            chain_index.ChainReader, "body", lambda *given: read.append(given) or body(*given)
        )
        assert await pets.page() == page
        blocks = [block for _, block in read]
        assert bytes.fromhex((await pets.served.get("/v1/blocks/1"))["hash"]) not in blocks
