"""Checks that an LMDB data file is complete before LMDB opens it.

LMDB maps the file into memory, so a truncated file kills the process with SIGBUS instead of raising an error.
The file's length is therefore compared with its newest meta page first. The layout is `struct MDB_meta` of
LMDB 0.9 and 1.0, 64 bit, in native byte order.
"""

import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from .errors import INTACT, StoreCorrupt

DATA_NAME: Final = "data.mdb"

_MAGIC: Final = 0xBEEFC0DE
_PAGE_HEADER_BYTES: Final = (16, 24)
"""Size of a page header in LMDB 0.9 and in 1.0. The rest of a meta page is the same in both."""
_META: Final = struct.Struct("=IIQQ48s48sQQ")
"""The binary layout of an LMDB meta page, one of the two pages that begin a data file and describe it.

Its fields are: magic number, version, address, map size, two `MDB_db` records, last page, transaction id.
"""
_HEAD_BYTES: Final = max(_PAGE_HEADER_BYTES) + _META.size
_PAGE_SIZE: Final = struct.Struct("=I")
"""Layout of the page size in an LMDB file's header: `md_pad`, the first field of the free list's MDB_db record."""
_PAGE_BYTES: Final = frozenset(1 << power for power in range(8, 17))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Meta:
    page_bytes: int
    last_page: int
    transaction: int


def check_file(folder: Path) -> None:
    """Raise StoreCorrupt if the data file in `folder` is truncated or not an LMDB file. A missing file passes."""
    path = folder / DATA_NAME
    try:
        size = path.stat().st_size
    except FileNotFoundError:
        return
    if size == 0:  # created but never written, so LMDB will initialise it
        return
    with path.open("rb") as file:
        first = _meta(path, file.read(_HEAD_BYTES))
        file.seek(first.page_bytes)
        second = _meta(path, file.read(_HEAD_BYTES))
    newest = max(first, second, key=lambda meta: meta.transaction)
    needed = (newest.last_page + 1) * newest.page_bytes
    if size < needed and (problem := find_damage(folder)):
        raise StoreCorrupt(path, expected=f"a file of {needed} bytes", got=f"{size} bytes ({problem})")


def check_pages(folder: Path) -> None:
    """Raise StoreCorrupt if any page of the data file is damaged. LMDB itself may crash on such a page."""
    check_file(folder)
    if problem := find_damage(folder):
        raise StoreCorrupt(folder / DATA_NAME, expected=INTACT, got=problem)


def find_damage(folder: Path) -> str | None:
    """Check every page of the LMDB file in `folder`, and describe the first fault. Return None if there is none.

    This takes about 4 s per GB.
    """
    from lmdb import verify  # noqa: PLC0415 - one slow path needs it

    try:
        problems: list[str] = verify.verify(str(folder))  # type: ignore[no-untyped-call]
    except verify.VerifyError as error:
        return str(error)
    return problems[0] if problems else None


def _meta(path: Path, page: bytes) -> _Meta:
    if len(page) < _HEAD_BYTES:
        raise StoreCorrupt(path, expected="two meta pages", got="a file that ends before them")
    for start in _PAGE_HEADER_BYTES:
        magic, _, _, _, free, _, last_page, transaction = _META.unpack_from(page, start)
        (page_bytes,) = _PAGE_SIZE.unpack_from(free)
        if magic == _MAGIC and page_bytes in _PAGE_BYTES:
            return _Meta(page_bytes=page_bytes, last_page=last_page, transaction=transaction)
    raise StoreCorrupt(path, expected="an LMDB data file", got="other content")
