"""Many files in one body."""

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.node.wire.length_prefixed_files import join_objects, split_objects

FILES = [b"one", b"", b"three"]


def test_files_come_back_as_they_were() -> None:
    assert split_objects(join_objects(FILES), max_objects=3, max_bytes=5) == FILES
    assert split_objects(b"", max_objects=0, max_bytes=0) == []


@pytest.mark.parametrize(
    "body, max_objects, max_bytes, what",
    [
        (join_objects(FILES), 2, 5, "objects: expected at most 2"),
        (join_objects(FILES), 3, 4, "object 2: expected a length up to 4"),
        (join_objects(FILES)[:-1], 3, 5, "object 2: .* got length 5 and 4 bytes"),
        (b"\0\0", 3, 5, "object 0"),
    ],
)
def test_other_bodies_are_refused(body: bytes, max_objects: int, max_bytes: int, what: str) -> None:
    with pytest.raises(DecodeError, match=what):
        split_objects(body, max_objects=max_objects, max_bytes=max_bytes)
