"""A stranger filters a published folder, and runs the commands and the Python sample that its pages print."""

import html
import io
import re
import shlex
from hashlib import sha256
from pathlib import Path
from urllib.parse import urljoin
from urllib.request import Request, urlopen
from zipfile import ZipFile

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from facechain.cli.main import run
from facechain.client import ImageDataset
from facechain.consensus.payloads import Checkpoint
from facechain.media.dataset.link import parse_link
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api import TOKEN, bearer, register, serve
from support.api_thread import ApiThread
from support.chain import ADMIN, make_genesis
from support.commands import output, report
from support.folder_trees import download_zip, image, write_tree, zipped
from support.submitting import PAST_MS, submit

IMAGES = {
    f"faces/{name}.png": image(at) for at, name in enumerate(("train/0", "train/1", "test/2", "more/3"))
}
TABLE = "file_name,mood\n" + "".join(f"{path},{'cross' if '3' in path else 'calm'}\n" for path in IMAGES)
FILES = IMAGES | {"metadata.csv": TABLE.encode()}


def get(url):
    with urlopen(url) as response:
        return response.read().decode()


def printed(page, start):
    """Return the text of the page's first code sample that begins with `start`."""
    samples = re.findall(r"<code[^>]*>(.*?)</code>", page, re.DOTALL)
    return next(
        text for item in samples if (text := html.unescape(re.sub("<.*?>", "", item))).startswith(start)
    )


def publish(capsys, folder, files, *options):
    return output(capsys, *submit(write_tree(folder, files), "--publish-folder", *options))["link"]


@pytest.fixture
def link(tmp_path, monkeypatch, data_dir, capsys):
    monkeypatch.chdir(tmp_path)
    objects, genesis = tmp_path / "objects", make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
    write_document(data_dir / "genesis.json", GenesisDocument.of(genesis))
    folders = ImageFolders.at(objects, fetched_bytes=0, hidden=tmp_path / "hidden")
    with ApiThread(genesis, objects=objects, images=folders) as node:
        node.node.blocks_after_submit = 1
        monkeypatch.setenv("FACECHAIN_API", node.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", node.token)
        yield publish(capsys, "set", FILES)


def test_folder_is_filtered_by_its_own_table_until_that_is_hidden(link, tmp_path):
    assert "calm (3)" in get(link)
    grid = get(f"{link}&label.mood=calm&folder=faces/train").partition('id="images"')[2]
    assert re.findall(r'file-name" title="(.*?)"', grid) == ["faces/train/0.png", "faces/train/1.png"]
    hide(tmp_path / "hidden", sha256(TABLE.encode()).digest())
    assert "calm" not in get(link)


def test_each_path_of_a_duplicate_file_has_its_own_row(link, capsys):
    table = b"file_name,mood\na/0.png,calm\nb/0.png,cross\nb/1.png,glad\nc/1.png,sad\n"
    files = {"a/0.png": image(7), "b/0.png": image(7), "b/1.png": image(8), "c/1.png": image(8)}
    second = publish(capsys, "twice", files | {"meta/labels.csv": table}, "--attach", "c", "--yes")
    for mood, path in (("calm", "a/0.png"), ("cross", "b/0.png"), ("glad", "b/1.png")):
        grid = get(f"{second}&label.mood={mood}").partition('id="images"')[2]
        assert re.findall(r'file-name" title="(.*?)"', grid) == [path]


def test_rows_without_suffix_or_in_another_case_give_filters_and_labels(link, capsys):
    table = b"image_id,mood\n0001,calm\nIMG_1.PNG,cross\n"
    second = publish(capsys, "loose", {"0001.png": image(7), "img_1.png": image(8), "labels.csv": table})
    for mood, path in (("calm", "0001.png"), ("cross", "img_1.png")):
        grid = get(f"{second}&label.mood={mood}").partition('id="images"')[2]
        assert re.findall(r'file-name" title="(.*?)"', grid) == [path]
    output(capsys, "fetch", second, "--out", "FOLDER")
    assert ImageDataset("FOLDER").labels == ({"mood": "calm"}, {"mood": "cross"})


def test_page_says_that_a_parquet_table_is_not_read(link, capsys):
    table = io.BytesIO()
    pq.write_table(pa.table({"file_name": ["0.png"], "mood": ["calm"]}), table)
    page = get(publish(capsys, "columns", {"0.png": image(7), "metadata.parquet": table.getvalue()}))
    assert "metadata.parquet is a Parquet file, which this node does not read" in page
    assert "labels=False" not in page
    assert "Parquet" not in get(link)


def test_filters_have_the_labels_and_types_of_the_loader(link, capsys):
    files = {
        f"{split}/{at}.png": image(7 + 2 * number + at) for number, split in enumerate("abc") for at in (0, 1)
    }
    files |= {
        "a/metadata.csv": b"file_name,Smile\n0.png,True\n1.png,False\n",
        "b/metadata.csv": b"file_name,smile\n0.png,True\n1.png,unsure\n",
        "guesses.csv": b"file_name,smile\na/1.png,True\n",
        "c/0.json": b'{"smile": "True"}',
    }
    second = publish(capsys, "splits", files)
    for heading in ("Smile", "smile"):
        page = get(f"{second}&label.{heading}=True")
        assert re.findall(r'file-name" title="(.*?)"', page) == ["a/0.png", "b/0.png", "c/0.png"]
        assert "selected>True (3)" in page


def test_page_says_why_a_column_has_no_filter(link, capsys):
    assert "no filter" not in get(link)
    table = "file,age,person," + ",".join("abcdefghijklmnopqrstuvw") + "\n"
    table += "".join(f"{at}.png,{at},Ann{',1' * 23}\n" for at in range(13))
    page = get(
        publish(
            capsys, "wide", {f"{at}.png": image(7 + at) for at in range(13)} | {"labels.csv": table.encode()}
        )
    )
    assert "no filter for <bdi>age</bdi>, because a filter has at most 12 values" in page
    assert "no filter for <bdi>person</bdi>, because this node does not list people" in page
    assert "Only the first 24 columns have filters" in page


@pytest.mark.parametrize("hidden", ["0.png", "b.csv"])
def test_reason_for_missing_filters_quotes_nothing_that_is_withheld(link, tmp_path, capsys, hidden):
    files = {"0.png": image(7), "1.png": image(8), "b.csv": b"other"}
    second = publish(capsys, "twice", files | {"labels.csv": b"file,mood\n0.png,<calm>\n0.png,cross\n"})
    assert "&lt;calm&gt;" in get(second)
    hide(tmp_path / "hidden", sha256(files[hidden]).digest())
    assert "calm" not in get(second)
    assert "cannot use a label file" in get(second)


def test_table_in_a_code_page_gets_a_reason_and_a_sample_that_works(link, capsys):
    table = "file_name,mood\n0.png,šťastný\n"
    second = publish(capsys, "czech", {"0.png": image(7), "labels.csv": table.encode("cp1250")})
    page, names = get(second), {}
    assert "labels.csv line 2 cannot be read as UTF-8" in page
    output(capsys, "fetch", second, "--out", "FOLDER")
    exec(printed(page, "from facechain"), names)
    assert names["labels"] == {}
    Path("FOLDER/labels.csv").write_bytes(table.encode())
    assert ImageDataset("FOLDER").labels == ({"mood": "šťastný"},)


def test_sample_and_check_work_after_removals(link, tmp_path, capsys, monkeypatch):
    output(capsys, "erase", "set/faces/train/0.png", "--key", "sam", "--wait", "1")
    hide(tmp_path / "hidden", sha256(IMAGES["faces/train/1.png"]).digest())
    page, names = get(link), {}
    write_tree("FOLDER", download_zip(re.search(r"statement/(\w+)", link)[1]))
    exec(printed(page, "from facechain"), names)
    assert sorted(labels["mood"] for labels in names["data"].labels) == ["calm", "cross"]
    Path("IMAGE").write_bytes(IMAGES["faces/test/2.png"])
    of_image = get(urljoin(link, f"../image/{sha256(IMAGES['faces/test/2.png']).hexdigest()}"))
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "stranger"))
    for command in (printed(page, "facechain audit"), printed(of_image, "facechain audit")):
        assert run(shlex.split(command)[1:]) == 0, command


def test_image_opened_from_a_version_shows_that_version(link, capsys):
    renamed = {path.replace("more/", "val/"): data for path, data in IMAGES.items()}
    newer = publish(capsys, "newer", renamed, "--replaces", link)
    for address, version, path in ((link, 1, "faces/more/3.png"), (newer, 2, "faces/val/3.png")):
        tiles = get(address).partition('id="images"')[2].split("<li>")
        tile = next(item for item in tiles if f'title="{path}"' in item)
        page = get(urljoin(address, html.unescape(re.search('href="(.*?)"', tile)[1])))
        assert f"<bdi>{path}</bdi>" in page
        assert f"<dt>Version</dt><dd>{version}" in page
    for listing in ("datasets", "gallery"):
        assert "version 1, replaced" in get(urljoin(link, f"../{listing}"))


class Site:
    """A node whose pages a stranger reads, with nothing but its token."""

    def __init__(self, node, hidden):
        self.node, self.hidden = node, hidden

    def get(self, url):
        with urlopen(Request(urljoin(self.node.url, url), headers=bearer(self.node.token))) as response:
            return response.read()

    def make_final(self):
        tip = self.node.node.chain.tree.tip
        self.node.put(ADMIN, Checkpoint(height=tip.height, block_hash=tip.hash))
        self.node.seal()

    def unzip(self, link):
        with ZipFile(
            io.BytesIO(self.get(f"/v1/batches/{parse_link(link).batch.hex()}/dataset.zip"))
        ) as archive:
            archive.extractall("FOLDER")
            return [name for name in archive.namelist() if not name.startswith("facechain.")]


@pytest.fixture(params=["open", "closed"])
def site(request, tmp_path, monkeypatch, data_dir):
    monkeypatch.chdir(tmp_path)
    objects, genesis = tmp_path / "objects", make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
    write_document(data_dir / "genesis.json", GenesisDocument.of(genesis))
    folders = ImageFolders.at(objects, fetched_bytes=0, hidden=tmp_path / "hidden")
    with ApiThread(genesis, objects=objects, images=folders, read_token=request.param == "closed") as node:
        node.node.blocks_after_submit = 1
        monkeypatch.setenv("FACECHAIN_API", node.url)
        monkeypatch.setenv("FACECHAIN_API_TOKEN", node.token)
        yield Site(node, tmp_path / "hidden")


@pytest.fixture
def paste(site, silent, monkeypatch, capsys):
    """Run every command of a page in its order, as a stranger, and return each one's output by its first word."""

    def run_all(url):
        page, printed_by = site.get(url).decode(), {}
        samples = re.findall(r'class="command"><code[^>]*>(facechain .*?)</code>', page, re.DOTALL)
        with monkeypatch.context() as stranger:
            stranger.setenv("FACECHAIN_API", silent)
            stranger.setenv("FACECHAIN_DATA_DIR", "stranger")
            for sample in samples:
                words = shlex.split(html.unescape(re.sub("<.*?>", "", sample)))[1:]
                assert run(words) == 0, (words, capsys.readouterr())
                printed_by[words[0]] = report(capsys)
        assert all(("--api" in text) == site.node.config.read_token for text in samples if " fetch " in text)
        return printed_by

    return run_all


@pytest.mark.parametrize("check", ["audit", "verify"])
def test_every_command_of_a_sets_page_works(site, paste, capsys, check):
    link = publish(capsys, "set", FILES)
    if check == "verify":
        site.make_final()
    site.unzip(link)
    assert list(paste(link)) == ["fetch", check]


def test_commands_work_and_count_the_images_after_the_file_list_was_erased(site, paste, capsys):
    link = publish(capsys, "set", FILES)
    output(capsys, "erase", "set/faces/train/0.png", "--key", "sam", "--wait", "1")
    output(capsys, "erase", link, "--attachments", "--key", "sam", "--wait", "1", "--yes")
    site.make_final()
    assert sum(name.endswith(".png") for name in site.unzip(link)) == 3
    assert "3 of the 4 registered images are here" in paste(link)["verify"]


def test_commands_add_the_proof_to_shards_that_come_without_it(site, paste, capsys):
    shards = {"part-0.zip": zipped(IMAGES)}
    link = publish(capsys, "set", shards, "--no-objects", "--yes")
    site.make_final()
    write_tree("FOLDER", shards)
    assert list(paste(link)) == ["fetch", "verify"]


@pytest.mark.parametrize("site", ["open"], indirect=True)
@pytest.mark.parametrize("notes", [3, 300])
def test_page_counts_the_files_of_the_zip_and_says_why_some_are_left_out(site, paste, capsys, notes):
    texts = {f"notes/{number:03}.txt": b"%d" % number for number in range(notes)}
    copies = {"previews/0.png": IMAGES["faces/train/0.png"], "previews/1.png": IMAGES["faces/train/1.png"]}
    link = publish(capsys, "set", FILES | texts | copies, "--attach", "previews", "--yes")
    assert "left out" not in site.get(link).decode()
    signed = ("--key", "sam", "--wait", "1", "--yes")
    output(capsys, "erase", "set/faces/train/0.png", *signed)
    output(capsys, "retract", "set/faces/train/1.png", "--reason", "blurred", *signed)
    hide(site.hidden, sha256(b"%d" % (notes - 1)).digest())
    page, files = html.unescape(site.get(link).decode()), site.unzip(link)
    assert f'Files <span class="soft">{len(files)}</span>' in page
    assert f"These include {len(files) - 2} attachments" in page
    assert "left out: 1 erased, 1 hidden by this node's operator, 1 withdrawn" in page
    assert "previews/" not in page
    assert "audit" in paste(link)


async def test_node_with_a_token_says_where_it_goes_and_never_shows_it():
    async with serve(read_token=True) as served:
        url = f"{served.server.url}/statement/{(await register(served.node)).batch.id.hex()}"
        async with served.session.get(url, headers={"Accept": "text/html"}) as refused:
            assert refused.status == 401
            assert "type the token as the password" in await refused.text()
        async with served.session.get(url, headers=bearer(TOKEN)) as answer:
            page = await answer.text()
    assert "FACECHAIN_API_TOKEN" in page
    assert TOKEN not in page
