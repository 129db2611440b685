"""Rates the targets of a step: 0 if the step cannot apply, and more where it meets the effects of earlier steps."""

from types import SimpleNamespace

from histories import predictions
from histories.steps.administrators import claim_for_a_thief, quorum_at, withdrawal_of
from histories.steps.readers import folder_of
from histories.steps.repairs import can_damage, can_rejoin
from histories.world.data_sets import PUBLIC, UPLOADED, hashes_of

PREFERRED = 4
REFUSED = 0.25
"""The rating of a command that the model expects to be refused. Refusals are checked too, but change nothing."""
SETS_MAX = 8


class Target(SimpleNamespace):
    """The world, and the arguments of a step."""

    @property
    def chain(self):
        return self.world.chain(self.at)

    @property
    def batch(self):
        return self.data.batch_on(self.chain)

    @property
    def key(self):
        return self.world.public_key(self.data.holder(self.signer), self.at)

    @property
    def has_quorum(self):
        return bool(quorum_at(self.world, self.at))

    @property
    def is_shared(self):
        return len({claim.author for claim in self.chain.of_pixels(self.data.images[0].pixel_hash)}) > 1

    @property
    def has_removals(self):
        return any(self.chain.is_withheld(image.file_hash) for image in self.data.images)

    @property
    def is_public(self):
        return self.data.kind in PUBLIC and bool(self.batch)

    @property
    def is_fetched(self):
        return self.is_public and folder_of(self.reader, self.batch).exists()

    @property
    def can_restore(self):
        return can_rejoin(self.world, self.at) and bool(self.at.backup)


def _prefer(*conditions):
    return PREFERRED ** sum(map(bool, conditions))


def _removal(target, succeeds, *, is_done):
    folders = (folder_of(reader, target.batch) for reader in target.world.readers.values() if target.batch)
    is_fetched = any(folder.exists() for folder in folders)
    return _prefer(target.is_shared, is_fetched) * (1 if succeeds and not is_done else REFUSED)


def _withdraw_images(target):
    named = target.data.images[target.image : target.image + target.count]
    return _removal(target, predictions.withdraws_images(target.chain, target.key, named), is_done=False)


def _withdraw_statement(target, field):
    claim = target.data.own_claim(target.chain)
    if claim is None or not any(getattr(claim, field)) or not target.chain.is_batch_valid(claim.batch):
        return 0
    return _removal(target, predictions.may_remove(target.chain, target.key, claim), is_done=False)


def _erase_image(target):
    named = target.data.images[target.image]
    succeeds = predictions.erases_image(target.chain, target.key, named) or target.at.waiting
    return _removal(target, succeeds, is_done=named.file_hash in target.chain.erased)


def _erase_set(target):
    if (claim := target.data.own_claim(target.chain)) is None:
        return 0
    succeeds = predictions.may_remove(target.chain, target.key, claim)
    return _removal(target, succeeds, is_done=claim in target.chain.dropped)


def _has_room(target):
    return len(target.world.sets) < SETS_MAX


def _publish_version(target):
    """Prefer a cleaned copy of removed images, and another author's claim to the same files."""
    if target.has_removals:
        return _has_room(target) * _prefer(target.shares == "pixels")
    is_rival = target.author != target.data.author and target.shares == "files"
    return _has_room(target) * _prefer(is_rival, target.kind in UPLOADED)


def _fetch(target):
    """Prefer a folder that has an image which was removed since, and a server that has the set."""
    if not target.is_public:
        return 0
    if not target.chain.is_batch_valid(target.batch):
        return REFUSED * _prefer(target.is_fetched)
    files = hashes_of(folder_of(target.reader, target.batch).rglob("*.png"))
    is_stored = any(image.file_hash in target.at.stored for image in target.data.images)
    return _prefer(is_stored, files and target.has_removals, any(map(target.chain.is_withheld, files)))


RATINGS = {
    **dict.fromkeys(("publish", "produce", "mark"), _has_room),
    "publish_version": _publish_version,
    "grant_view": lambda it: it.data.is_encrypted and it.batch and it.has_quorum,
    "rotate_key": lambda it: bool(it.world.spare_key(it.author)),
    "resume": lambda it: any(
        act.home is it.at and act.statement.id not in it.chain.statements for act in it.world.acts
    ),
    "withdraw_images": _withdraw_images,
    "withdraw_set": lambda it: _withdraw_statement(it, "batch"),
    "withdraw_model": lambda it: _withdraw_statement(it, "model"),
    "erase_image": _erase_image,
    "erase_set": _erase_set,
    "erase_attachments": lambda it: it.data.has_attachments and _erase_set(it),
    "vote": lambda it: it.has_quorum and it.chain.height > 0,
    "reinstate": lambda it: it.has_quorum and bool(withdrawal_of(it.chain, it.data, it.image)),
    "replace_key": lambda it: it.has_quorum and bool(it.world.spare_key(it.holder)),
    "recover_from_theft": lambda it: (
        it.has_quorum and it.batch and it.world.spare_key(it.data.author) and _prefer(it.is_shared)
    ),
    "undo_thiefs_withdrawal": lambda it: bool(claim_for_a_thief(it.world, it.at, it.data, it.image)),
    "move_witness": lambda it: not it.world.witness and not it.world.lab.backup,
    "mine": lambda it: bool(it.world.producer_for(it.at)),
    "split": lambda it: len(it.world.reached_from(it.at)) > 1,
    "heal": lambda it: bool(it.world.voting_side),
    "mirror_files": lambda it: len(it.world.reached_from(it.world.lab)) > 1,
    "back_up": lambda it: it.at in it.world.genuine and _prefer(it.at.hidden.names),
    "restart": lambda it: _prefer(it.at.hidden.names),
    "start_old_copy": lambda it: "copy" not in it.world.servers and bool(it.world.lab.backup),
    "start_from_snapshot": lambda it: (
        "copy" not in it.world.servers and not it.at.is_pruned and it.chain.height > 0
    ),
    "hide": lambda it: (
        it.data.kind in UPLOADED and _prefer(it.data.images[it.image].file_hash in it.at.stored)
    ),
    "hide_set": lambda it: it.is_public and not it.at.is_pruned and _prefer(it.is_shared),
    "show": lambda it: bool(it.at.hidden.names),
    "prune": lambda it: not it.world.voting_side and it.world.chain(it.world.lab).final_height > 1,
    "reindex": lambda it: REFUSED if it.at.is_pruned else 1,
    "read_status": lambda it: it.is_public and it.chain.is_batch_valid(it.batch) and _prefer(it.has_removals),
    "audit": lambda it: _prefer(it.has_removals or it.is_shared, it.batch),
    "audit_unknown": lambda it: it.world.is_sole_producer(it.world.lab) and not it.world.lab.is_pruned,
    "fetch": _fetch,
    "check_folder": lambda it: it.is_fetched and _prefer(it.has_removals),
    "verify_old_proof": lambda it: bool(it.reader.proofs),
    "damage_files": lambda it: can_damage(it.world, it.at, it.data, it.data.images[it.image]),
    "damage_store": lambda it: it.can_restore and not (it.how == "block" and it.at.is_pruned),
    "restore": lambda it: it.can_restore,
    "lose_disk": lambda it: it.can_restore,
    "publish_with_wrong_clock": lambda it: _has_room(it) and can_rejoin(it.world, it.at),
    "vote_with_wrong_clock": lambda it: bool(it.world.witness) and it.has_quorum and it.chain.height > 0,
    "audit_with_wrong_clock": lambda it: _prefer(it.has_removals, it.batch),
    "roll_back": lambda it: (
        can_rejoin(it.world, it.at)
        and it.depth <= it.chain.height
        and _prefer(it.chain.height - it.depth >= it.chain.final_height)
    ),
}
"""A step that is not listed suits every target."""


def suitability(world, name, values):
    if (arguments := world.resolve(values)) is None:
        return 0
    return RATINGS.get(name, lambda _: 1)(Target(world=world, **arguments)) or 0
