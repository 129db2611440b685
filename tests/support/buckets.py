"""Fixtures and steps for tests that keep files in a bucket of a real S3 server."""

import secrets
from functools import cache
from types import SimpleNamespace

import aiohttp
import pytest

from facechain.node.image_store.storage.s3_files import BucketFiles
from facechain.node.image_store.storage.uploaded import UploadedFiles

from .pictures import make_picture
from .s3_server import environment, s3_server

NEEDS_S3 = pytest.mark.s3
ONE, TWO, THREE = (make_picture(number) for number in range(3))


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    from botocore.loaders import create_loader

    with s3_server(tmp_path_factory.mktemp("s3")) as relay, pytest.MonkeyPatch.context() as patch:
        for name, value in environment(relay.url).items():
            patch.setenv(name, value)
        # Each client would otherwise parse the same megabytes of service descriptions.
        patch.setattr("botocore.session.create_loader", cache(create_loader))
        patch.setattr("botocore.retryhandler.random", SimpleNamespace(random=lambda: 1e-3))  # short pauses
        yield relay


@pytest.fixture(scope="module")
def s3(running):
    import s3fs

    client = s3fs.S3FileSystem(use_listings_cache=False, skip_instance_cache=True)
    client.mkdir("images")
    for number in range(8):  # the server takes seconds to make its volumes, during the first writes
        client.pipe_file(f"images/first/{number}", bytes(2_000))
    return client


@pytest.fixture
def url(s3):
    return f"s3://images/{secrets.token_hex(4)}"


@pytest.fixture
def open_files(tmp_path, url):
    opened = []

    def open_one(at=url):
        opened.append(
            UploadedFiles(
                tmp_path / "objects", BucketFiles(at, tmp_path / "index"), list_file=tmp_path / "list"
            )
        )
        opened[-1].open()
        return opened[-1]

    yield open_one
    for files in opened:
        files.close()


def settle(files):
    files.remote.bucket.probe()
    while files.maintain():
        pass


def key(url, picture):
    name = picture.file_hash.hex()
    return f"{url}/{name[:2]}/{name}"


async def fetch(node, path):
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"http://{node.addresses.api}{path}") as answer,
    ):
        return answer.status, await answer.read()


def stored(s3, url):
    return {name.removeprefix(url[5:] + "/"): s3.cat_file(name) for name in s3.find(url)}
