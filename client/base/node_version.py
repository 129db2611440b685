"""Decides whether a node is new enough for this client.

An older node may ignore requests to keep files unpublished or to erase them, so nothing is signed for it or sent to it.
"""

import re
from typing import Final

from facechain.consensus.base.exit_codes import ExitCode

from .errors import ClientError

OLDEST_RELEASE: Final = (0, 15, 0)
_RELEASE: Final = re.compile(r"([0-9]{1,9})\.([0-9]{1,9})\.([0-9]{1,9})")
"""The start of a version. An untagged build adds its time and commit, as in `0.17.0.post20270109083012+g213675cd`."""


class NodeTooOld(ClientError):
    """The node runs a release that this client does not support.

    It is neither a `RefusedError` nor a `NotFoundError`, which callers may take to mean that the node has nothing.
    """

    exit_code = ExitCode.REFUSED
    names_node = True

    def __init__(self, api: str, version: object) -> None:
        reported = f"reports version {version[:80]!r}" if isinstance(version, str) else "reports no version"
        oldest = ".".join(map(str, OLDEST_RELEASE))
        super().__init__(
            f"the node at {api} {reported}, but this client needs release {oldest} or later",
            advice="upgrade the node, or use another one",
        )
        self.code = "node-too-old"


def is_supported(version: object) -> bool:
    """Return whether the `version` in a node's status is that of a supported release."""
    found = _RELEASE.match(version) if isinstance(version, str) else None
    return found is not None and tuple(map(int, found.groups())) >= OLDEST_RELEASE
