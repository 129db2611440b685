"""Protocol versions: those that this software supports, and the upgrade schedule in the chain state.

A node stops at the first block of a version that it does not support. The rules that differ between versions
are in the modules that check them, behind :func:`has_v2_rules` and :func:`has_v3_rules`.

There is one schedule at a time. Each decision replaces the one before and voids older requests, so that a
late approval cannot bring back an upgrade that was cancelled.

Source: ``docs/protocol.md``, sections "State" and "State transition".
"""

import struct
from collections.abc import Container
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.errors import ConsensusError, DecodeError
from facechain.consensus.base.exit_codes import ExitCode

from .block import HEADER_VERSION

FIRST_VERSION: Final = HEADER_VERSION
"""The protocol version that a network starts with unless its genesis names a later one."""

SECOND_VERSION: Final = 2
THIRD_VERSION: Final = 3

SUPPORTED_VERSIONS: Final = frozenset({FIRST_VERSION, SECOND_VERSION, THIRD_VERSION})
"""Protocol versions whose rules this software implements."""

_DAY_MS: Final = 86_400_000

_LAYOUT: Final = struct.Struct(">IIIQ")


def has_v2_rules(version: int) -> bool:
    """Return whether a block of protocol ``version`` must follow the rules that were introduced in version 2.

    Pass the version that the chain state requires (``Transition.version``) if the state is available.
    Otherwise pass the version in the block's header, which is compared with the state when the block is
    connected.
    """
    return version >= SECOND_VERSION


def has_v3_rules(version: int) -> bool:
    """Return whether a block of protocol ``version`` must follow the rules that were introduced in version 3."""
    return version >= THIRD_VERSION


def blocks_of_days(days: int, spacing_ms: int) -> int:
    """Return the number of blocks expected in ``days`` at the target spacing, rounded up."""
    return -(-days * _DAY_MS // spacing_ms)


class UpgradeNeeded(ConsensusError):
    """The next block uses a protocol version that this software does not support, so the node cannot go on."""

    exit_code = ExitCode.OUTDATED

    def __init__(self, version: int, height: int) -> None:
        """Report that the unsupported ``version`` is in force from block ``height`` on."""
        super().__init__(
            "upgrade-needed",
            f"block {height} needs protocol version {version}, but this release supports only "
            f"{', '.join(map(str, sorted(SUPPORTED_VERSIONS)))}. The chain up to block {height - 1} is intact",
            advice="install a newer release and restart the node",
        )
        self.version = version
        self.height = height


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """The protocol version in force, and the upgrade that is scheduled, if any."""

    decisions: int = 0
    """How many times the administrators have scheduled or cancelled a protocol upgrade.

    Each such decision starts a new round of voting, in which earlier votes no longer count.
    """
    version: int = FIRST_VERSION
    following: int = FIRST_VERSION
    """The protocol version that applies from ``activation_height`` on. Without an upgrade, it equals ``version``."""
    activation_height: int = 0

    def version_at(self, height: int) -> int:
        """Return the protocol version that block ``height`` must have.

        The result is valid only for blocks after the latest upgrade decision, because earlier upgrades are
        not stored.
        """
        return self.following if height >= self.activation_height else self.version

    def pending_at(self, height: int) -> tuple[int, int] | None:
        """Return (version, activation height) of the upgrade that will take effect after block ``height``, if any."""
        return (self.following, self.activation_height) if self.activation_height > height else None

    def decided(self, height: int, version: int, activation_height: int) -> Schedule:
        """Return the new schedule after the administrators agree to switch to ``version`` at ``activation_height``.

        ``height`` is the block in which they reached agreement. If ``version`` is already in force, the
        decision cancels the upgrade that was scheduled.
        """
        in_force = self.version_at(height)
        return Schedule(
            decisions=self.decisions + 1,
            version=in_force,
            following=version,
            activation_height=0 if version == in_force else activation_height,
        )

    def check_known(self, height: int, versions: Container[int] = SUPPORTED_VERSIONS) -> int:
        """Return the protocol version of block ``height``, checking that it is supported.

        Raises:
            UpgradeNeeded: the version is not in ``versions``.
        """
        version = self.version_at(height)
        if version not in versions:
            raise UpgradeNeeded(version, height)
        return version

    def encode(self) -> bytes:
        """Encode the protocol upgrade schedule as the 20 bytes that the chain state stores."""
        return _LAYOUT.pack(self.decisions, self.version, self.following, self.activation_height)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode the protocol upgrade schedule from the chain state. Raises DecodeError if the length is wrong."""
        if len(data) != _LAYOUT.size:
            raise DecodeError("schedule", expected=f"{_LAYOUT.size} bytes", got=f"{len(data)} bytes")
        decisions, version, following, activation_height = _LAYOUT.unpack(data)
        return cls(
            decisions=decisions, version=version, following=following, activation_height=activation_height
        )
