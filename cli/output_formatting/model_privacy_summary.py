"""Formats the line of an audit's output that describes the privacy of the image's generator model.

The line summarises what the model's author published on the chain: the differential privacy guarantee, and
which attacks on the model succeeded. These are unverified claims. Details that are not in the format of
`facechain privacy-report` are counted but not shown.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from ...consensus.audit.privacy_claims import NOT_COVERED, UNNAMED

if TYPE_CHECKING:
    from collections.abc import Mapping

    from ...consensus.payloads import Stage

_INTERVAL: Final = re.compile(r"mia_([a-z]+)_(\w+)_auc_interval")
_LOWER_BOUND: Final = re.compile(r"[01](?:\.\d{1,9})?(?= to )")
_CHANCE_AUC: Final = 0.5
_GUARANTEE: Final = ("dp_delta", "dp_unit")


def privacy_line(stage: Stage) -> str:
    """Summarise a model's published privacy report in one line.

    The line gives the differential privacy guarantee and the membership inference attacks that succeeded.
    Such an attack tries to tell whether an image or person was in the training data.
    """
    facts = dict(stage.details)
    parts, shown = [stage.name], 0
    if all(name in facts for name in _GUARANTEE):
        parts[0] += f", δ = {facts['dp_delta']} per {facts['dp_unit']}"
        shown += len(_GUARANTEE)
    if NOT_COVERED in facts:
        parts.append(f"the guarantee does not cover {facts[NOT_COVERED]}")
        shown += 1
    attacks = _attacks(facts)
    if attacks:
        succeed = [f"{name} (AUC {auc})" for name, auc, lower_bound in attacks if lower_bound > _CHANCE_AUC]
        shown += len(attacks)
        parts.append(
            f"attacks that succeed: {', '.join(succeed)}"
            if succeed
            else f"none of {len(attacks)} attacks succeeds"
        )
        if any(attack.startswith("discriminator") for attack in succeed):
            parts.append("the discriminator is in the training state, not in the generator file")
    if UNNAMED in facts:
        parts.append(facts[UNNAMED])
        shown += 1
    if more := len(facts) - shown:
        parts.append(f"--json shows {more} more {'detail' if more == 1 else 'details'}")
    return "; ".join(parts)


def _attacks(facts: Mapping[str, str]) -> list[tuple[str, str, float]]:
    """Return (name, AUC, lower bound) for each membership inference attack in a privacy report's `facts`.

    The AUC (area under the ROC curve) measures the attack's success, and 0.5 is chance. The lower bound is
    that of the AUC's confidence interval.
    """
    attacks = []
    for key, value in sorted(facts.items()):
        name, lower_bound = _INTERVAL.fullmatch(key), _LOWER_BOUND.match(value)
        auc = facts.get(key.removesuffix("_interval"))
        if name is not None and lower_bound is not None and auc is not None:
            unit, attack = name.groups()
            attacks.append((f"{attack.replace('_', ' ')} by {unit}", auc, float(lower_bound.group())))
    return attacks
