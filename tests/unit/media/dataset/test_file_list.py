"""Which file lists are valid, and which files may be attached."""

import base64
import gzip
import io
import lzma
import tarfile

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachment_contents import why_not_attached
from facechain.media.dataset.file_list import FileList, ListedFile, encode_list
from facechain.system.errors import FileRejected
from support.folder_trees import image, list_of, zipped

UNSAFE = (
    *(
        "/a",
        "../a",
        "a/../../b",
        "a//b",
        "a/",
        "./a",
        "a/.git/config",
        "\u200c.git/config",
        "a/ ../b",
        "a\\b",
        "C:a",
    ),
    *(
        "facechain.files",
        "FaceChain.sha256/a",
        "a\rb",
        "a\x1b[2J",
        "a\u202egpj.exe",
        "a/desktop.ini",
        "a" * 256,
    ),
    *("GIT~1/config", "a/VENV~1.OLD/b", "facech~1.fil"),
    "a/" * 512 + "a",
)


def test_format_is_fixed():
    digest = sha256(b"1").hex()
    expected = f"facechain-file-list-1\nattachment {digest} 1 a b\nimage {digest} 1 \xe9/1.png\n"
    assert list_of({"\xe9/1.png": b"1"}, {"a b": b"1"}) == expected.encode()


@pytest.mark.parametrize(
    "paths", [*([path] for path in UNSAFE), ["b", "a"], ["a", "a"], ["a", "a.txt", "a/b"]]
)
def test_unsafe_paths_are_refused(paths):
    with pytest.raises(FileRejected):
        FileList.of(encode_list(ListedFile(path, bytes(32), 1, is_image=False) for path in paths)).summary()


def with_lines(version, *lines):
    fields = (line.split() for line in lines)
    text = "".join(f"{kind} {'0' * 64} {size} {path}\n" for kind, size, path in fields)
    return f"facechain-file-list-{version}\n{text}".encode()


def test_format_with_shards_is_fixed():
    data = with_lines(2, f"shard {2**40} a.tar", "attachment 1 a.tar.json", "image-in-shard 1 a.tar/1.png")
    files = FileList.of(data)
    assert encode_list(files.lines()) == data
    assert [file.path for file in files.attachments()] == ["a.tar.json"]
    assert (files.image_paths([bytes(32)]), files.summary().shard_bytes) == (["a.tar/1.png"], 2**40)


@pytest.mark.parametrize(
    "version, lines",
    [
        (1, ["shard 1 a"]),
        (2, [f"attachment {2**31 + 1} a"]),
        (2, ["image-in-shard 1 a/1"]),
        (2, ["attachment 1 a", "image-in-shard 1 a/1"]),
        (2, ["shard 1 a", "image 1 a/1"]),
        (2, ["shard 1 a", "shard 1 a/b"]),
        (2, ["shard 1 a", "image-in-shard 1 a/1", "image-in-shard 1 a/1/2"]),
    ],
)
def test_only_a_shard_holds_images_or_may_be_large(version, lines):
    with pytest.raises(FileRejected):
        FileList.of(with_lines(version, *lines)).summary()


def test_each_record_has_exactly_one_path():
    files = FileList.of(list_of({"a": b"1", "b": b"2", "c": b"1", "d": b"1"}, {"a.txt": b"3"}))
    one, two, three = map(sha256, (b"1", b"2", b"3"))
    assert files.image_paths([two, one, one, one]) == ["b", "a", "c", "d"]
    for records in ([two, one, one], [one] * 3, [two, *[one] * 4], [two, three, *[one] * 3]):
        with pytest.raises(FileRejected):
            files.image_paths(records)


def tarred(data):
    packed, member = io.BytesIO(), tarfile.TarInfo("a")
    member.size = len(data)
    with tarfile.open(fileobj=packed, mode="w:bz2") as archive:
        archive.addfile(member, io.BytesIO(data))
    return packed.getvalue()


def reason(name, data):
    return why_not_attached(name, io.BytesIO(data))


def test_private_keys_are_found_as_people_save_them():
    key = Ed25519PrivateKey.generate()
    pem, der = (
        key.private_bytes(form, PrivateFormat.PKCS8, NoEncryption()) for form in (Encoding.PEM, Encoding.DER)
    )
    ssh = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
    for data in (
        der,
        ssh,
        pem.decode().encode("utf-16"),
        repr(pem).encode(),
        bytes(2**18 + 500) + pem,
        tarred(pem),
    ):
        assert "private key" in reason("notes", data)


@pytest.mark.parametrize("kind", ["PNG", "JPEG", "WEBP", "GIF"])
def test_packed_images_are_found(kind):
    data = image(1, kind=kind)
    table = b"name,image\na," + base64.b64encode(data)
    for packed in (table, gzip.compress(table), lzma.compress(data), zipped({"inner": tarred(data)})):
        assert "contains images" in reason("a.csv", packed)


@pytest.mark.slow
def test_parquet_is_refused_only_with_images():
    import pyarrow as pa
    from pyarrow import parquet

    for value, is_refused in (({"bytes": image(1), "path": "a"}, True), (b"embedding", False), (1.5, False)):
        parquet.write_table(pa.table({"column": [value]}), packed := io.BytesIO())
        assert bool(reason("a.parquet", packed.getvalue())) == is_refused


def test_ordinary_files_pass_and_closed_archives_do_not():
    for name, data in {
        "README.md": b"No `-----BEGIN PRIVATE KEY-----` here.",
        "card.md": b"![](data:image/png;base64," + base64.b64encode(image(1)),
        "paths.csv": b"faces/9j/4A" + b"0" * 64,
        "table.xlsx": zipped({"xl/sheet.xml": b"<a/>", "docProps/thumbnail.jpeg": image(1)}),
        "points.tar.bz2": tarred(b"1 2"),
    }.items():
        assert reason(name, data) is None
    for data in (b"7z\xbc\xaf\x27\x1c", zipped({"a": b"1"})[:-9]):
        assert "unpack it" in reason("a", data)


@pytest.mark.parametrize("form", [tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])
def test_tar_with_an_oversized_header_is_not_read(form):
    def with_name(length):
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w:gz", format=form) as archive:
            archive.addfile(tarfile.TarInfo("a" * length))
        return packed.getvalue()

    assert reason("notes.tar.gz", with_name(4_000)) is None
    assert "cannot be checked" in reason("notes.tar.gz", with_name(2**20 + 1))
