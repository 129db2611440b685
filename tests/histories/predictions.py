"""Whether the manual lets a command succeed on a chain. None means that the model does not judge the case."""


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
