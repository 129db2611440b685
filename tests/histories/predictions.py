"""Whether the manual lets a command succeed on a chain. None means that the model does not judge the case."""

from facechain.consensus.enums_and_permissions import Kind


def has_role(chain, key):
    return any(holder == key for _, holder in chain.roles)


def may_remove(chain, key, claim):
    return key in chain.administrators or (key == claim.author and has_role(chain, key))


def submits(chain, key, *, names_model):
    if not has_role(chain, key):
        return False
    if names_model and any(
        key in chain.with_successors(claim.author) and (claim.model, None) in chain.withdrawn
        for claim in chain.claims
    ):
        return None  # the batch may name another model
    return True


def is_barred(chain, key, image, *, is_encrypted):
    """Return whether an erasure bars a file that `key` would be the first to register."""
    if chain.first(image.file_hash) and not is_encrypted:
        return False
    erased = (
        chain.first(claim.file) for claim in chain.of_pixels(image.pixel_hash) if claim.file in chain.erased
    )
    return any(claim.author == key for claim in erased)


def takes_from_another_batch(chain, batch):
    """Return whether erasing a batch is certain to take a file from another valid batch of the same key."""
    own = chain.sets[batch]
    files = {claim.file for claim in own if chain.first(claim.file).author == claim.author}
    others = (claim for claim in chain.claims if claim.author == own[0].author and claim not in own)
    return any(
        claim.file in files
        and not (chain.is_withheld(claim.file) or chain.is_withdrawn(claim) or claim in chain.dropped)
        for claim in others
    )


def withdraws_images(chain, key, images):
    deciding = list(filter(None, (chain.deciding(image.pixel_hash) for image in images)))
    if not deciding:
        return False
    if valid := [claim for claim in deciding if not chain.is_withdrawn(claim)]:
        return all(may_remove(chain, key, claim) for claim in valid)
    return None  # another registration or an attachment may be left to withdraw


def erases_image(chain, key, image):
    return any(may_remove(chain, key, chain.first(claim.file)) for claim in chain.of_pixels(image.pixel_hash))


def batches_that_return(former, chain):
    """Return the ids of the batches that a reorganisation has dropped, if their keys have signed nothing else since the fork."""
    dropped, added = _only_in(former, chain), _only_in(chain, former)
    others = [item for item in dropped if item.kind not in {Kind.STAGE, Kind.IMAGE_BATCH}]
    busy = {item.header.author for item in (*added, *others)}
    batches = [item for item in dropped if item.header.batch and item.header.author not in busy]
    return {item.id for item in batches if has_role(chain, item.header.author)}


def _only_in(chain, other):
    return [
        item for block in chain.blocks for item in block.body.statements if item.id not in other.statements
    ]
