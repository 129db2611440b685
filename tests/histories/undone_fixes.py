"""Faults that release 0.10.0 had. Each entry puts one back for the length of a `with` block."""

from functools import partial
from unittest.mock import patch

from facechain.client.submitting.removals.withdrawal_targets import ImageClaims
from facechain.node.image_store.due.file_rule import Holding
from facechain.node.image_store.due.holdings import FileCounts


def _replacing(name, replacement):
    return partial(patch, f"facechain.{name}", replacement)


def _own_registration(self, key, *, is_admin):
    return [claim for claim in self.claims if is_admin or claim.author == key][-1:]


def _state_without_hidden(self, state=FileCounts.state):
    self.images.discard(Holding.HIDDEN)
    return state(self)


UNDONE = {
    "auditor-ignores-checkpoint": _replacing(
        "consensus.audit.chain_choice.TrustAnchors.conflicts_with", lambda *_: False
    ),
    "older-node-brings-image-back": _replacing(
        "client.auditing.data_set.earlier_proof.proofs_in_folder", lambda *_: []
    ),
    "withdrawn-model-is-served": _replacing(
        "node.proofs.file_serving_status.withdrawing_stages", lambda *_: ()
    ),
    "serving-goes-by-file-hash": _replacing(
        "node.proofs.file_serving_status._withdrawing", lambda first, _: [first] if first.is_withdrawn else []
    ),
    "erased-pixels-return": _replacing(
        "node.proofs.file_serving_status.FileStates._repeats_erased", lambda *_: False
    ),
    "retract-takes-own-claim": partial(
        patch.multiple, ImageClaims, to_withdraw=_own_registration, stays_valid=lambda *_: False
    ),
    "lost-final-blocks-unnoticed": _replacing(
        "node.chain.final_block.FinalBlockRecord.lost_in", lambda *_: None
    ),
    "restore-deletes-former-store": _replacing(
        "node.maintenance.backups.restore.keep_former_store", lambda *_: None
    ),
    "lost-decisions-unnamed": _replacing("client.administering.lost_decisions._not_repeated", lambda *_: []),
    "thinned-set-is-whole": partial(patch.object, FileCounts, "state", _state_without_hidden),
}
LIKELY_CAUSES = {
    "conflict-unverified": ("auditor-ignores-checkpoint",),
    "removed-stays-out": ("older-node-brings-image-back",),
    "removed-not-served": ("withdrawn-model-is-served", "serving-goes-by-file-hash", "erased-pixels-return"),
    "node-as-model": ("withdrawn-model-is-served", "serving-goes-by-file-hash", "erased-pixels-return"),
    "outcome-predicted": ("retract-takes-own-claim",),
    "removal-takes-effect": ("retract-takes-own-claim",),
    "loss-noticed": ("lost-final-blocks-unnoticed",),
    "repair-loses-nothing": ("restore-deletes-former-store",),
    "act-proven-or-named": ("lost-decisions-unnamed",),
    "whole-means-fetchable": ("thinned-set-is-whole",),
}
"""The faults that are tried first when a promise breaks."""
