"""The protocol's enumerations, such as kinds of statement and roles, and which role may sign which kind.

The members' numbers are part of the encoding, and the numbers of the kinds have never changed. Some kinds of
statement do not otherwise affect the chain state. They are still signed, decoded and stored like any other,
and each uses up one of its author's sequence numbers.

Source: ``docs/protocol.md``, section "Statements".
"""

from enum import IntEnum
from types import MappingProxyType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping


class Kind(IntEnum):
    """What a statement (this chain's transaction) does, such as registering images. Encoded as one byte."""

    IMAGE_BATCH = 1
    STAGE = 2
    ROLE_PROPOSAL = 3
    ROLE_APPROVAL = 4
    KEY_ROTATE = 5
    VIEW_GRANT = 6
    RETRACT = 7
    ATTESTATION = 8
    CHECKPOINT = 9
    CANCEL = 10
    PROTOCOL_UPGRADE = 11

    @property
    def label(self) -> str:
        """The kind's name in documents and messages, e.g. ``image-batch``."""
        return self.name.lower().replace("_", "-")


class Role(IntEnum):
    """A permission that a key can have on the chain, such as mining blocks (producer). Encoded as one byte."""

    ADMIN = 1
    PRODUCER = 2
    SUBMITTER = 3
    VIEWER = 4

    @property
    def label(self) -> str:
        """The role's name on the command line, e.g. ``producer``."""
        return self.name.lower()


class StageType(IntEnum):
    """The step in making images, such as training, that a ``stage`` statement records (u8 on the wire)."""

    DATASET = 1
    TRAINING = 2
    EVALUATION = 3
    GENERATION = 4
    CLUSTERING = 5
    FILTER = 6
    PRIVACY = 7

    @property
    def label(self) -> str:
        """The name of this type of provenance stage in messages, e.g. ``training``."""
        return self.name.lower()


class RoleAction(IntEnum):
    """The change that a role proposal asks for (u8 on the wire)."""

    GRANT = 1
    REVOKE = 2
    QUORUM = 3
    """Change how many administrators must agree. Available since protocol version 2."""
    REINSTATE = 4
    """Undo withdrawals of images, batches and stages. Available since protocol version 3."""

    @property
    def label(self) -> str:
        """The action's name in messages, e.g. ``grant``."""
        return self.name.lower()


SEALING_ROLE = Role.PRODUCER
"""The role that a key needs in order to mine and sign blocks."""

_EVERY_ROLE = frozenset(Role)
_MAKERS = frozenset({Role.PRODUCER, Role.SUBMITTER})
_ADMINS = frozenset({Role.ADMIN})

PERMISSIONS: Mapping[Kind, frozenset[Role]] = MappingProxyType(
    {
        Kind.IMAGE_BATCH: _MAKERS,
        Kind.STAGE: _MAKERS,
        Kind.ROLE_PROPOSAL: _ADMINS,
        Kind.ROLE_APPROVAL: _ADMINS,
        Kind.KEY_ROTATE: _EVERY_ROLE,
        Kind.VIEW_GRANT: _MAKERS,
        Kind.RETRACT: _MAKERS | _ADMINS,
        Kind.ATTESTATION: _EVERY_ROLE,
        Kind.CHECKPOINT: _ADMINS,
        Kind.CANCEL: _EVERY_ROLE,
        Kind.PROTOCOL_UPGRADE: _ADMINS,
    }
)
"""For each kind of statement, the roles that may sign it. The author needs at least one of them."""
