"""Withholds a pass that rests on a node which is known to lack blocks, and so may not know of a withdrawal.

`not_found_reliability.why_lacking_blocks` says when that is the case.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from .combine_registrations import Result
from .revocation import Cause, Reason, Severity

if TYPE_CHECKING:
    from .judgement import Judgement

MAY_BE_WITHDRAWN: Final = "the node lacks blocks, so it may not know of a withdrawal"
"""Why the pass is withheld."""
ASK_ANOTHER: Final = "ask a node that is up to date"
REMEDY: Final = f"{ASK_ANOTHER}, or save a proof with --proof and check it with `facechain verify`"
"""How to get a result nevertheless."""
LACKS_BLOCKS: Final = Reason(
    cause=Cause.NODE_BEHIND, severity=Severity.CAUTION, text=MAY_BE_WITHDRAWN, remedy=REMEDY
)
"""The first reason of a judgement whose pass was withheld."""


def without_pass(judgement: Judgement) -> Judgement:
    """Turn a pass into *cannot tell*. Every other result stands."""
    if judgement.result is not Result.VERIFIED:
        return judgement
    provenance = None if judgement.primary is None else judgement.primary.provenance
    claim = "registered" if provenance is None else f"registered as {provenance.claimed_as}"
    return replace(
        judgement,
        result=Result.CANNOT_TELL,
        severity=Severity.CAUTION,
        headline=f"{claim}, but {MAY_BE_WITHDRAWN}",
        reasons=(LACKS_BLOCKS, *judgement.reasons),
    )
