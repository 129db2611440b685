"""Named presets of consensus parameters for creating a network.

A preset only supplies the initial values. A network's rules are those in its genesis.
"""

from collections.abc import Container, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.params import Params, Retarget, check_params
from facechain.consensus.proof_of_work import bits_to_target
from facechain.consensus.retarget import fixed_bits
from facechain.consensus.upgrade import THIRD_VERSION, has_v2_rules

STANDARD: Final = "standard"

RECOMMENDED_VERSION: Final = THIRD_VERSION
"""The protocol version with which a new network starts by default, and which commands recommend to older ones."""

SHARED_PRODUCERS_MIN: Final = 3
"""From this many block producers on, the standard preset limits each producer's share of the recent blocks."""
SHARE: Final = 2

AUTHOR_DAY_BYTES: Final = 64 * 2**20
"""How many bytes of statements one key may add to a new network's chain per day, by default.

That is enough to register about 650,000 public images, three times as many as the CelebA data set has.
"""

PRESETS: Final[Mapping[str, Params]] = MappingProxyType(
    {
        # For production: one block a minute, so a sixth as many headers as with `Params()`. A block costs at
        # least two million hashes, a second of one core. With easier blocks, idle producers would find their
        # own before they hear of another's.
        STANDARD: Params(
            spacing_ms=60_000, heartbeat_ms=54_000, half_life_ms=21_600_000, pow_limit_bits=0x1E080000
        ),
        # The paper's difficulty: four leading zero hex digits, regardless of the hash rate.
        "paper": Params(retarget=Retarget.FIXED, fixed_digits=4, producer_share=0, producer_window=0),
        # About one block a second from one core, starting at 4,096 hashes. The target adapts within a minute.
        "test": Params(
            spacing_ms=1_000,
            half_life_ms=60_000,
            pow_limit_bits=0x1F100000,
            heartbeat_ms=900,
            future_limit_ms=7_500,
        ),
    }
)
"""The consensus parameters of each preset, by name. All of them pass `check_params`."""


def check_new_params(params: Params) -> None:
    """Raise DecodeError if the consensus parameters for a new network are invalid.

    A fixed difficulty below the network's minimum difficulty (`pow_limit_bits`) is refused too, because nodes
    of earlier releases would reject every block.
    """
    check_params(params)
    limit = bits_to_target(params.pow_limit_bits)
    if params.retarget is Retarget.FIXED and bits_to_target(fixed_bits(params.fixed_digits)) > limit:
        raise DecodeError(
            "fixed_digits",
            expected=f"a difficulty of at least that of pow_limit_bits {params.pow_limit_bits:#010x}",
            got=f"{params.fixed_digits}; raise it, or add --param pow_limit_bits={fixed_bits(params.fixed_digits):#010x}",
        )


def new_network_params(
    preset: str, *, administrators: int, producers: int, version: int, named: Container[str] = ()
) -> Params:
    """Return the consensus parameters for a new network, starting from a named preset.

    `administrators` and `producers` are the numbers of keys with those roles; producers mine the blocks. The
    quorum is set to a majority of the administrators.

    From protocol version 2 on, the standard preset gets two more rules. First, each key has a daily quota of
    bytes. Second, among n producers, one that mined more than two of the last n blocks must wait longer for
    its next. The second rule needs at least `SHARED_PRODUCERS_MIN` producers.

    `named` lists the parameters that the user sets. The standard preset assumes one-minute blocks. So if the
    user sets the block interval (`spacing_ms`), two values revert to the defaults of `Params`: the wait
    before an empty block is mined, and the half-life of the difficulty adjustment.
    """
    params = replace(PRESETS[preset], quorum=administrators // 2 + 1)
    if preset == STANDARD and "spacing_ms" in named:
        plain = Params()
        params = replace(params, heartbeat_ms=plain.heartbeat_ms, half_life_ms=plain.half_life_ms)
    if preset == STANDARD and has_v2_rules(version) and producers >= SHARED_PRODUCERS_MIN:
        params = replace(params, producer_share=SHARE, producer_window=producers)
    if preset == STANDARD and has_v2_rules(version):
        params = replace(params, max_author_day_bytes=AUTHOR_DAY_BYTES)
    return params
