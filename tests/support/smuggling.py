"""Ways to put a photograph, or false labels, into a fetched folder of two portraits, and harmless changes to one."""

import base64
import io
import json
import shutil
import struct
import tarfile
import zipfile
import zlib

import numpy as np
from PIL import Image

from facechain.media.formats.chunks import png_chunk
from support.portrait_batches import encoded, photograph

FIRST = "images/00000000.png"


def is_proven_whole(found):
    """Whether an audit says "Proven" without an exception."""
    return found.is_proven and not found.not_checked


def photo_as(kind):
    return encoded(Image.open(io.BytesIO(photograph())), kind)


def photo_rows():
    return zlib.compress(
        b"".join(b"\0" + row.tobytes() for row in np.asarray(Image.open(io.BytesIO(photograph()))))
    )


def photo_as_text():
    values = np.asarray(Image.open(io.BytesIO(photograph())).resize((16, 16))).ravel()
    return f"P3\n16 16\n255\n{' '.join(map(str, values))}\n".encode()


def zipped(files):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return file.getvalue()


def tarred(files, mode="w"):
    with tarfile.open(fileobj=(file := io.BytesIO()), mode=mode) as archive:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return file.getvalue()


def as_parquet(rows):
    import pyarrow as pa
    from pyarrow import parquet

    parquet.write_table(pa.Table.from_pylist(rows), file := io.BytesIO())
    return file.getvalue()


def add(name, make):
    def change(folder):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(make() if callable(make) else make)

    return change


def edit(name, old, new):
    def change(folder):
        data = (folder / name).read_bytes()
        (folder / name).write_bytes(data.replace(old, new, 1))

    return change


def edit_image(make):
    return lambda folder: (folder / FIRST).write_bytes(make((folder / FIRST).read_bytes()))


def edit_rows(make):
    def change(folder):
        table = folder / "metadata.jsonl"
        table.write_text(
            "".join(json.dumps(make(json.loads(line))) + "\n" for line in table.read_text().splitlines())
        )

    return change


def both(*changes):
    return lambda folder: [change(folder) for change in changes]


def beside(folder):
    """Put photographs into a folder next to the data set, which no audit of it reads."""
    add("elsewhere/00000000.png", photograph)(folder.parent)


def frame(sequence=0):
    control = png_chunk(b"fcTL", struct.pack(">5I2H2B", sequence, 128, 128, 0, 0, 1, 1, 0, 0))
    return control + png_chunk(b"fdAT", struct.pack(">I", sequence + 1) + photo_rows())


def copy_hidden(folder):
    (folder / "images/.ipynb_checkpoints").mkdir(exist_ok=True)
    shutil.copy(folder / FIRST, folder / "images/.ipynb_checkpoints/00000000-checkpoint.png")


def with_crlf(folder):
    for name in ("README.md", "metadata.jsonl", "registration.json"):
        (folder / name).write_bytes(
            (folder / name).read_bytes().replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")
        )


PATTERN = b"- images/*.png"
FALSE_TABLE = b"file_name,sex\nimages/00000000.png,other\nimages/00000001.png,other\n"
FEATURES = (
    b"dataset_info:\n  features:\n  - {name: image, dtype: image}\n  - {name: mask, dtype: image}\nconfigs:"
)
PHOTO_ROW = b'{"image": "../elsewhere/00000000.png"}\n'
FAILING = {
    "a frame before the pixels": edit_image(lambda data: data[:33] + frame() + data[33:]),
    **{
        f"{kind} in images/": add(f"images/2.{kind}", lambda kind=kind: photo_as(kind))
        for kind in ("ppm", "tga", "jpeg2000")
    },
    "a PPM elsewhere": add("more/2.ppm", lambda: photo_as("ppm")),
    "an image written as text": add("NOTES.txt", photo_as_text),
    "an image named as our own file": add("records.bin", photograph),
    "an image named like a junk file": add(".DS_Store", photograph),
    "an image named as a chart": add("clustering/clusters-pca.png", photograph),
    "a hidden image": add(".cache/images/0.png", photograph),
    "a hidden image in a zip": add("more.zip", lambda: zipped({".cache/0.png": photograph()})),
    "a hidden zip": add(".more.zip", lambda: zipped({"0.png": photograph()})),
    "an image that is a zip too": add("notes.zip", lambda: photo_as("ppm") + zipped({"notes.txt": b"none"})),
    "a tar": add("images/shard-000.tar", lambda: tarred({"0.jpg": photograph("JPEG")})),
    "a compressed tar": add("more.tgz", lambda: tarred({"0.jpg": photograph("JPEG")}, "w:gz")),
    "Parquet": add(
        "data/train.parquet", lambda: as_parquet([{"image": {"bytes": photograph(), "path": "a.png"}}])
    ),
    "an unknown file in images/": add("images/weights.bin", bytes(range(256))),
    "a second table with false labels": add("metadata.csv", FALSE_TABLE),
    "a card that leads out": both(beside, edit("README.md", PATTERN, b"- ../elsewhere/*.png")),
    "a card that leads to a URL": edit("README.md", PATTERN, b"- hf://datasets/some/set/*.png"),
    "a card with another folder": both(
        beside, edit("README.md", b"  data_files:", b"  data_dir: ../elsewhere\n  data_files:")
    ),
    "a card that leads to text": both(add("train.txt", b"a\n"), edit("README.md", PATTERN, b"- train.txt")),
    "a card that is replaced": both(
        beside,
        add(".huggingface.yaml", b"configs:\n- config_name: default\n  data_files: ../elsewhere/*.png\n"),
    ),
    "a card that leads through a link": both(
        beside,
        lambda folder: (folder / ".link").is_symlink() or (folder / ".link").symlink_to("../elsewhere"),
        edit("README.md", PATTERN, b"- .link/*.png"),
    ),
    "a card whose tables outnumber its images": both(
        *(add(f"{folder}/manifest.json", PHOTO_ROW) for folder in "abc"),
        edit("README.md", PATTERN, PATTERN + b"\n    - '*/manifest.json'"),
    ),
    "a card that declares a column of images": both(
        edit_rows(lambda row: row | {"mask": "../elsewhere/00000000.png"}),
        edit("README.md", b"configs:", FEATURES),
    ),
    "a card that cannot be read": edit("README.md", b"configs:", b"a: !!timestamp x\nconfigs:"),
    "a row about a hidden copy": both(
        lambda folder: add(".a/00000000.png", (folder / "images/00000001.png").read_bytes())(folder),
        edit("metadata.jsonl", FIRST.encode(), b".a/00000000.png"),
    ),
    "a Croissant file that leads out": edit("croissant.json", b'"images/*.png"', b'"../elsewhere/*.png"'),
    **{
        f"a Croissant file with the table {name}": both(
            add(name, FALSE_TABLE),
            edit("croissant.json", b'"contentUrl": "metadata.jsonl"', b'"contentUrl": "%b"' % name.encode()),
        )
        for name in ("labels.txt", "labels.csv", "table.txt")
    },
    "a Croissant file with a table of other suffixes": both(
        add("labels.csv", FALSE_TABLE.replace(b".png", b".jpg")),
        edit("croissant.json", b'"contentUrl": "metadata.jsonl"', b'"contentUrl": "labels.csv"'),
    ),
    "a Croissant file with another name for a URL": both(
        edit("croissant.json", b'"@language"', b'"a": "sc:content", "b": "a:Url", "@language"'),
        edit("croissant.json", b'"contentUrl": "metadata.jsonl"', b'"b": "https://example.org/a.jsonl"'),
    ),
    "a Croissant file with its own records": edit(
        "croissant.json", b'"@id": "default",', b'"@id": "default", "data": [{}],'
    ),
    "a column with further files": both(
        beside, edit_rows(lambda row: row | {"a_file_name": "../elsewhere/00000000.png"})
    ),
    "a row that leads out": both(
        beside, edit("metadata.jsonl", FIRST.encode(), b"../elsewhere/00000000.png")
    ),
}
"""The audit fails, with the exit code 2."""
NAMED = {
    "model.ckpt": add("model.ckpt", bytes(range(256))),
    "model.pth.tar": add("model.pth.tar", lambda: zipped({"data.pkl": b"\x80\x02"})),
    "page.html": add(
        "page.html", lambda: b'<img src="data:image/png;base64,' + base64.b64encode(photograph()) + b'">'
    ),
    ".git": add(".git/objects/ab/cd", lambda: zlib.compress(photograph())),
    "._a.png": add("._a.png", b"P7\nWIDTH 1\nHEIGHT 1\nDEPTH 3\nMAXVAL 255\nTUPLTYPE RGB\nENDHDR\nabc"),
    "more/README.md": add("more/README.md", b"---\nconfigs: [{config_name: a, data_dir: /photos}]\n---\n"),
    "broken.parquet": add("broken.parquet", b"PAR1\0\0"),
}
"""The audit passes, and names that file as not checked."""
FURTHER = {
    "bytes after the end": edit_image(lambda data: data + photograph("JPEG")),
    "a frame after the pixels": edit_image(lambda data: data[:-12] + frame() + data[-12:]),
}
"""The audit passes, and proves nothing."""
SMUGGLED = FAILING | NAMED | FURTHER
HARMLESS = {
    "notes": add("NOTES.txt", "Erhalten am Montag, schön.\r\n".encode("cp1252")),
    "a licence in UTF-16": add("LICENSE", "All ours.\n".encode("utf-16")),
    "a caption": add("images/00000000.txt", b"a portrait\n"),
    "an empty file": add("images/.gitkeep", b""),
    "macOS": both(
        add("images/.DS_Store", b"\0\0\0\1Bud1"), add("images/._00000000.png", b"\0\5\x16\7\0\2\0\0Mac OS X")
    ),
    "Windows": add("images/Thumbs.db", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1" + bytes(600)),
    "a hidden copy": copy_hidden,
    "CRLF": with_crlf,
    "a Croissant file with a table of empty cells": both(
        add("labels.csv", FALSE_TABLE.replace(b"other", b"")),
        edit("croissant.json", b'"contentUrl": "metadata.jsonl"', b'"contentUrl": "labels.csv"'),
    ),
    "an added column": edit_rows(lambda row: row | {"split": "train"}),
    "appended text": edit(
        "README.md", b"<!-- to here -->", b"<!-- to here -->\n\nWe use this set for tests."
    ),
    "the card of release 0.5.0": add(
        "README.md",
        b"---\nconfigs:\n- config_name: default\n  data_files:\n  - split: train\n    path:\n    - images/*.png\n"
        b"    - metadata.jsonl\ntags:\n- synthetic\n---\n",
    ),
    "a text chunk": edit_image(lambda data: data[:33] + png_chunk(b"tEXt", b"Title\0a face") + data[33:]),
}
"""The folder is still proven, and no file is named as not checked."""
