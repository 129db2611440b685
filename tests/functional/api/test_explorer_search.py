"""The search finds what the pages show, and the pages say no more than they know."""

import html
import re
from hashlib import sha256
from urllib.error import HTTPError
from urllib.parse import urlencode, urlsplit
from urllib.request import urlopen

import pytest

from facechain.media.dataset.link import parse_link
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import image, write_tree
from support.submitting import submit

KEY = SUBMITTER.public.hex()


@pytest.fixture
def visit(image_node, tmp_path, monkeypatch):
    """Return a function that opens a page, and returns the path at which it ends up, and its text."""
    monkeypatch.chdir(tmp_path)

    def get(path, **query):
        try:
            response = urlopen(f"{image_node.url}{path}?{urlencode(query)}")
        except HTTPError as error:
            response = error
        with response:
            return urlsplit(response.url).path, html.unescape(response.read().decode())

    return get


def register(capsys, number, *options):
    folder = write_tree(f"set-{number}", {"0.png": image(number)})
    return output(capsys, *submit(folder, "--wait", "1", *options))


@pytest.mark.parametrize("option", ["--private", "--encrypt", "--unpublished"])
def test_batch_that_is_not_published_is_found_by_its_title_until_that_is_hidden(visit, capsys, option):
    batch = register(capsys, 1, "--title", "Clinic in Montréal", option)["batch"]
    assert visit("/search", q="montreal clinic")[0] == f"/statement/{batch}"
    assert visit("/search", q="montreal school")[0] == "/search"
    assert "0 published data sets" in visit("/datasets", q="clinic")[1]
    assert "1 image, not published" in visit("/")[1]
    assert "invited" not in visit("/gallery")[1]
    output(capsys, "erase", batch, "--key", "sam", "--wait", "1", "--yes")
    assert visit("/search", q="montreal clinic")[0] == "/search"


def test_file_hash_is_called_unregistered_only_while_no_batch_can_be_encrypted(visit, capsys):
    register(capsys, 1, "--unpublished")
    digest = sha256(image(2)).hexdigest()
    assert "not registered" in visit("/search", q=digest)[1]
    register(capsys, 2, "--encrypt")
    page = visit("/search", q=digest)[1]
    assert "not registered" not in page
    assert "may still be in an encrypted batch" in page


def test_search_takes_the_explorers_addresses_and_what_a_receipt_prints(visit, capsys, image_node):
    link = parse_link(register(capsys, 1, "--title", "Night faces")["link"])
    batch, file, network = link.batch.hex(), sha256(image(1)).hexdigest(), link.network.hex()
    for path in (f"/image/{file}", "/block/1", f"/account/{KEY}", f"/statement/{batch}"):
        for text in (path, f"{image_node.url}{path}", f"https://lab.example/faces{path}?page=2#images"):
            assert visit("/search", q=text)[0] == path, text
    for text, path in (
        (f"key {KEY[:12]}", f"/account/{KEY}"),
        (f"batch {batch[:12]}…", f"/statement/{batch}"),
        (f"{image_node.url}/gallery/{batch}", f"/statement/{batch}"),
        (f"{image_node.url}/statement/{batch}?network={'ab' * 32}", "/search"),
        (f"{image_node.url}/block/999", "/search"),
    ):
        assert visit("/search", q=text)[0] == path, text
    assert visit("/search", q=network)[0] != "/search"
    for text in ('"Night faces"', "“night”", KEY[:8]):
        assert "1 published data set" in visit("/datasets", q=text)[1], text


def test_placeholder_is_not_counted_as_a_generator(visit, capsys):
    register(capsys, 1, "--terms", "CC0")
    register(capsys, 2, "--model", "other")
    page = visit("/models")[1]
    assert "1 generator has" in page
    assert "unnamed" not in page
    assert "not published" not in visit("/")[1]


def test_block_links_its_batches_above_its_images(visit, capsys):
    receipt = register(capsys, 1, "--title", "Night faces")
    above = visit(f"/block/{receipt['parts'][0]['height']}")[1].partition('<ul class="faces">')[0]
    assert re.search(f'statement/{receipt["batch"]}"><bdi>Night faces', above)


def test_wrong_address_says_what_would_be_right(visit):
    assert "a height, or a hash" in visit("/block/abc")[1]
    for number in ("x", "0"):
        assert "a whole number from 1 to" in visit("/gallery", page=number)[1]
