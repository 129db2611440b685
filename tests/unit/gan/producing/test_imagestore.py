import hashlib
import os
import stat
import threading
from pathlib import Path
from typing import ClassVar

import fsspec
import pytest
from fsspec.implementations.memory import MemoryFileSystem

from facechain.gan.base.errors import ImageStoreError
from facechain.gan.producing import imagestore
from facechain.gan.producing.imagestore import ImageStore


def test_objects_lie_under_their_hash(tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path / "store"))
    name = store.put(b"face")
    assert name == hashlib.sha256(b"face").digest()
    assert (tmp_path / "store" / name.hex()[:2] / name.hex()).read_bytes() == b"face"
    assert store.get(name) == b"face"
    assert store.put(b"face") == name
    assert len(list((tmp_path / "store").rglob("*"))) == 2


@pytest.mark.parametrize(
    "umask, closed", [(0o022, 0o600), (0o000, 0o600), (0o002, 0o660), (0o007, 0o660), (0o027, 0o640)]
)
def test_a_private_copy_is_closed_until_a_public_batch_has_it(tmp_path, request, umask, closed):
    earlier = os.umask(umask)
    request.addfinalizer(lambda: os.umask(earlier))
    public, private = (ImageStore(str(tmp_path / "store"), is_private=choice) for choice in (False, True))

    def mode_after(store):
        return stat.S_IMODE(Path(store.path(store.put(b"face"))).stat().st_mode)

    assert mode_after(private) == closed
    assert mode_after(public) == 0o666 & ~umask
    assert mode_after(private) == 0o666 & ~umask
    assert len(list((tmp_path / "store").rglob("*"))) == 2


def test_altered_objects_are_never_returned(tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path))
    name = store.put(b"face")
    Path(store.path(name)).write_bytes(b"fake")
    with pytest.raises(ImageStoreError, match="altered"):
        store.get(name)


def test_a_torn_object_is_replaced(tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path))
    name = store.put(b"face")
    Path(store.path(name)).write_bytes(b"fa")
    assert store.put(b"face") == name
    assert store.get(name) == b"face"


def test_missing_objects_are_not_available(tmp_path: Path) -> None:
    store = ImageStore(str(tmp_path))
    with pytest.raises(ImageStoreError, match="not available"):
        store.get(bytes(32))
    with pytest.raises(ImageStoreError, match="32 bytes"):
        store.get(b"short")


def test_other_file_systems_work_by_url() -> None:
    store = ImageStore("memory://faces")
    assert store.get(store.put(b"face")) == b"face"


class Buckets(MemoryFileSystem):
    """As s3fs does, makes a bucket that is missing together with a folder, and writes only into one that is there."""

    protocol = "oci"
    store: ClassVar = {}
    pseudo_dirs: ClassVar = [""]
    cachable = False
    uploads: ClassVar = []

    @classmethod
    def _strip_protocol(cls, path):
        return super()._strip_protocol(path.removeprefix("oci://"))

    def pipe_file(self, path, value, mode="overwrite", **options):
        self.info(path.lstrip("/").partition("/")[0])
        self.uploads.append(path)
        super().pipe_file(path, value, mode, **options)


def test_a_bucket_is_never_created() -> None:
    fsspec.register_implementation("oci", Buckets, clobber=True)
    files = Buckets()
    files.mkdir("faces")
    store = ImageStore("oci://faces/batch")
    store.check()
    name = store.put(b"face")
    assert [path.lstrip("/") for path in Buckets.uploads] == [f"faces/batch/{name.hex()[:2]}/{name.hex()}"]
    assert store.get(name) == b"face"
    mistyped = ImageStore("oci://fases/batch")
    with pytest.raises(ImageStoreError, match=r"bucket .* does not exist"):
        mistyped.check()
    with pytest.raises(ImageStoreError, match="cannot write"):
        mistyped.put(b"face")
    assert [entry["name"] for entry in files.ls("")] == ["/faces"]


def test_a_bucket_gets_one_request_for_each_image_and_several_at_a_time() -> None:
    together, uploads = threading.Barrier(4, timeout=60), []

    class WriteOnly(Buckets):
        def info(self, path, **_):
            raise AssertionError(path)

        def pipe_file(self, _path, value):
            if value == b"refused":
                raise PermissionError("Access Denied")
            if uploads:
                together.wait()
            uploads.append(value)

    fsspec.register_implementation("oci", WriteOnly, clobber=True)
    store, files = ImageStore("oci://faces/batch"), [bytes([number]) for number in range(21)]
    store.put_all(files)
    assert sorted(uploads) == files
    uploads.clear()
    with pytest.raises(ImageStoreError, match="Access Denied"):
        store.put_all([b"face", b"refused"])


def test_unknown_schemes_end_in_one_line() -> None:
    with pytest.raises(ImageStoreError, match="URL"):
        ImageStore("nosuchscheme://x")


def test_a_disk_that_takes_nothing_is_named_and_left_as_it_was(tmp_path: Path, monkeypatch) -> None:
    store = ImageStore(str(tmp_path))

    def refuse(_descriptor: int, _data: bytes) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(imagestore.os, "write", refuse)
    with pytest.raises(ImageStoreError, match="No space left"):
        store.put(b"face")
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def test_a_bucket_out_of_reach_is_no_fault_of_the_program(monkeypatch: pytest.MonkeyPatch) -> None:
    class NoCredentialsError(Exception):
        """As botocore's, no OSError."""

    def refuse(*_: object) -> None:
        raise NoCredentialsError("Unable to locate credentials")

    fsspec.register_implementation("oci", Buckets, clobber=True)
    store = ImageStore("oci://faces/batch")
    for call in ("info", "cat_file"):
        monkeypatch.setattr(Buckets, call, refuse)
    for use in (store.check, lambda: store.put(b"face"), lambda: store.get(bytes(32))):
        with pytest.raises(ImageStoreError) as raised:
            use()
        assert "Unable to locate credentials" in raised.value.diagnostics()


@pytest.mark.parametrize(
    "url",
    [
        "oci://erika:hunter2@faces/batch",
        "oci://erika:hunter2/hunter2@faces/batch",
        "oci://faces/batch?token=hunter2",
        "nosuchscheme://erika:hunter2@host/batch",
    ],
)
def test_messages_leave_out_the_password_of_a_url(url: str) -> None:
    class Quoting(Buckets):
        def pipe_file(self, path, *_):
            raise OSError(f"cannot write {path}")

    fsspec.register_implementation("oci", Quoting, clobber=True)
    for use in (
        lambda store: (store.check(), store.put(b"face")),
        lambda store: store.put(b"face"),
        lambda store: store.get(bytes(32)),
    ):
        with pytest.raises(ImageStoreError) as raised:
            use(ImageStore(url))
        assert "hunter2" not in raised.value.diagnostics()
