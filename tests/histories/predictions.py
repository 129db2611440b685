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
        claim.author == key and (claim.model, None) in chain.withdrawn for claim in chain.claims
    ):
        return None  # the outbox decides whether the batch builds on the withdrawn stage
    return True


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
