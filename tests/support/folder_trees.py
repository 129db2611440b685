"""Folders as labs have them, as mappings from paths to bytes."""

import io
import os
import urllib.request
import zipfile
from pathlib import Path

from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.file_list import ListedFile, encode_list
from support.pictures import make_picture


def image(number, side=32, kind="PNG"):
    data = io.BytesIO()
    Image.open(io.BytesIO(make_picture(number, side=side).data)).save(data, kind)
    return data.getvalue()


def zipped(files):
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return data.getvalue()


def write_tree(folder, files):
    for name, data in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_bytes(data)
    return Path(folder)


def read_tree(folder, *, with_own=False):
    found = {path.relative_to(folder).as_posix(): path for path in Path(folder).rglob("*") if path.is_file()}
    return {
        name: path.read_bytes()
        for name, path in found.items()
        if with_own or not name.startswith("facechain.")
    }


def list_of(images, attachments):
    files = sorted((images | attachments).items())
    return encode_list(ListedFile(name, sha256(data), len(data), name in images) for name, data in files)


def download_zip(batch):
    """Return the files in the zip of a batch, from the test's node."""
    with urllib.request.urlopen(f"{os.environ['FACECHAIN_API']}/v1/batches/{batch}/dataset.zip") as answer:
        data = answer.read()
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        assert {member.external_attr >> 16 for member in archive.infolist()} == {0o100644}
        return {name: archive.read(name) for name in archive.namelist()}
