"""Words the failure of a proof that is sound, but comes from another network than the one that the user trusts.

Anybody can create a network and make sound proofs on it. The advice therefore never offers the proof's own id as
a command to paste.
"""

from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError
from facechain.consensus.base.steps import Step

if TYPE_CHECKING:
    from facechain.consensus.audit.judgement import OtherNetwork


def confirm_network_step() -> Step:
    """Return the advice for a proof from another network."""
    return Step(
        "ask the author to confirm their network's id, and repeat the command with --trust-network and that id"
    )


def other_network_error(name: str, networks: OtherNetwork) -> CheckFailedError:
    """Return the error for the proof that is called `name`."""
    return CheckFailedError(f"{name} {networks.text}", advice=confirm_network_step())
