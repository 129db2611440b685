"""Sets of consensus parameters to found a network with, by name.

Owns the table only; a network's rules are what its genesis says, whatever preset it came from.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from ...consensus.base.errors import DecodeError
from ...consensus.params import Params, Retarget, check_params
from ...consensus.retarget import fixed_bits
from ...consensus.upgrade import SECOND_VERSION, has_second_rules
from ...consensus.work import bits_to_target

STANDARD: Final = "standard"

DEFAULT_VERSION: Final = SECOND_VERSION
"""Protocol version that a new network begins with unless somebody names another."""

SHARED_PRODUCERS_MIN: Final = 3
"""From so many producers on, none of them seals nearly everything."""
SHARE: Final = 2

AUTHOR_DAY_BYTES: Final = 64 * 2**20
"""Some 650,000 public images: three times a data set of the size of CelebA."""

PRESETS: Final[Mapping[str, Params]] = MappingProxyType(
    {
        # A network that is meant to last: blocks a minute apart, a sixth of the headers of `Params()` in a year. A block costs
        # two million hashes at least, a second of one core: while blocks are easier, idle producers find theirs before they
        # hear of another's.
        STANDARD: Params(
            spacing_ms=60_000, heartbeat_ms=54_000, half_life_ms=21_600_000, pow_limit_bits=0x1E080000
        ),
        # The paper's difficulty: four leading zero hex digits, whoever mines and however fast.
        "paper": Params(retarget=Retarget.FIXED, fixed_digits=4, producer_share=0, producer_window=0),
        # Blocks about every second from one core; the target follows within a minute. 4,096 hashes to start.
        "test": Params(
            spacing_ms=1_000,
            half_life_ms=60_000,
            pow_limit_bits=0x1F100000,
            heartbeat_ms=900,
            future_limit_ms=7_500,
        ),
    }
)
"""Every preset passes `check_params`."""


def check_new_params(params: Params) -> None:
    """Refuse parameters for a new network that the rules refuse, or whose blocks released nodes would reject.

    Raises:
        DecodeError: names the parameter, what is expected and what came.
    """
    check_params(params)
    limit = bits_to_target(params.pow_limit_bits)
    if params.retarget is Retarget.FIXED and bits_to_target(fixed_bits(params.fixed_digits)) > limit:
        raise DecodeError(
            "fixed_digits",
            expected=f"a difficulty of at least that of pow_limit_bits {params.pow_limit_bits:#010x}",
            got=f"{params.fixed_digits}; raise it, or add --param pow_limit_bits={fixed_bits(params.fixed_digits):#010x}",
        )


def found_params(
    preset: str, *, administrators: int, producers: int, version: int, named: Container[str] = ()
) -> Params:
    """Return the parameters of a new network of so many administrators and producers, but for those that are `named`.

    The quorum is a majority. Of the last blocks, as many as there are producers, one seals at most two without a delay.
    Version 1 knows no delay, so a network that begins with it has no such limit, nor a daily quota for authors. Who names a spacing gets the times that
    `Params()` has beside its own, since those of a minute may not fit.
    """
    params = replace(PRESETS[preset], quorum=administrators // 2 + 1)
    if preset == STANDARD and "spacing_ms" in named:
        plain = Params()
        params = replace(params, heartbeat_ms=plain.heartbeat_ms, half_life_ms=plain.half_life_ms)
    if preset == STANDARD and has_second_rules(version) and producers >= SHARED_PRODUCERS_MIN:
        params = replace(params, producer_share=SHARE, producer_window=producers)
    if preset == STANDARD and has_second_rules(version):
        params = replace(params, max_author_day_bytes=AUTHOR_DAY_BYTES)
    return params
