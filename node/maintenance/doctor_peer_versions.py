"""Finds the connected peers whose release would stop at a protocol upgrade, for `facechain doctor`.

Peers do not state which protocol versions they support, so that is inferred from the version of their build.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from facechain.consensus.base.steps import Command, Step
from facechain.media.files.image_finder import join_names
from facechain.node.settings.network_presets import RECOMMENDED_VERSION

from .doctor_findings import DoctorFinding, warning

FIRST_BUILDS: Final = {2: ((0, 2, 0), "20261219184059"), 3: ((0, 6, 0), "20261229055650")}
"""For each protocol version, the first release that supports it, and the time of the first commit that does.

Releases 0.2.0 to 0.6.0 report the time of their commit, and an earlier release's number.
"""

_BUILD: Final = re.compile(r"facechain/([0-9]{1,6})\.([0-9]{1,6})\.([0-9]{1,6})(?:\.post([0-9]{14})\+.*)?")


def examine_peer_versions(
    status: Mapping[str, Any], peers: Sequence[Mapping[str, Any]]
) -> Iterator[DoctorFinding]:
    """Warn about peers that do not support the network's next protocol version.

    That is the scheduled version. If none is scheduled, it is the recommended one, unless the chain already uses it.
    The arguments are the answer of `GET /v1/status`, and the list `peers` of `GET /v1/peers`.
    """
    upgrade = status.get("upgrade")
    version = RECOMMENDED_VERSION if upgrade is None else upgrade["version"]
    if version <= status.get("block_version", 1):
        return
    if old := [peer["address"] for peer in peers if _lacks(peer["user_agent"], version)]:
        when = (
            "before you schedule the upgrade"
            if upgrade is None
            else f"before block {upgrade['activation_height']}"
        )
        yield warning(
            "old peers",
            f"these peers do not support protocol version {version} and would stop when it takes effect: "
            f"{join_names(old)}",
            Step(
                f"ask their operators to install a newer release {when}; ",
                Command("facechain peers list"),
                " shows their versions",
            ),
        )


def _lacks(user_agent: str, version: int) -> bool:
    """Return whether a peer's build is known to lack a protocol version."""
    build = _BUILD.fullmatch(user_agent)
    if build is None:
        return False
    release, commit_time = FIRST_BUILDS[min(version, max(FIRST_BUILDS))]
    return build[4] < commit_time if build[4] else tuple(map(int, build.groups()[:3])) < release
