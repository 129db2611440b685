"""Chains of up to eight steps on one data set, which single draws seldom put in the right order.

A plot fixes only the arguments that link its steps. The seed draws the others, and leaves out a step that has no target.
Each function takes the seed's random generator and the number of the set that it publishes.
"""

from histories.world.data_sets import UPLOADED_FOLDERS

WITHDRAWALS = ("withdraw_images", "withdraw_set", "withdraw_model")
IMAGE_REMOVALS = ("withdraw_images", "erase_image")


def _publish(kind, **more):
    return "publish", {"at": "lab", "kind": kind, "mined": 1, **more}


def _fetch(data):
    return "fetch", {"at": "lab", "reader": "rita", "data": data}


def second_thoughts(chance, data):
    """Withdraw and reinstate twice, while a reader returns."""
    name = chance.choice(WITHDRAWALS)
    withdraw, reinstate = (name, {"data": data, "signer": "author"}), ("reinstate", {"data": data})
    publish = _publish("model" if name == "withdraw_model" else chance.choice(UPLOADED_FOLDERS))
    return [publish, _fetch(data), withdraw, _fetch(data), reinstate, _fetch(data), withdraw, reinstate]


def removal_through_another_set(chance, data):
    """Remove an image from the older of two sets, which a reader does not follow."""
    version = {"at": "lab", "data": data, "kind": chance.choice(UPLOADED_FOLDERS), "shares": "files"}
    removal = chance.choice(IMAGE_REMOVALS), {"data": data, "image": 1, "signer": "author"}
    return [_publish("plain"), ("publish_version", version), _fetch(data + 1), removal, _fetch(data + 1)]


def erased_pixels_return(chance, data):
    """Erase a fetched image, and publish its pixels again, perhaps with a renewed key."""
    author = chance.choice(("ann", "ben"))
    return [
        _publish(chance.choice(UPLOADED_FOLDERS), author=author),
        _fetch(data),
        ("erase_image", {"data": data, "image": 1, "signer": "author"}),
        _fetch(data),
        *[("rotate_key", {"author": author})][: chance.randrange(2)],
        ("publish_version", {"data": data, "author": author, "kind": "plain", "shares": "pixels"}),
    ]


def lost_decision(chance, data):
    """Lose a removal in a restore, and repeat it as advised."""
    removal = {"at": "lab", "data": data, "signer": "author"}
    return [
        _publish(chance.choice(UPLOADED_FOLDERS), author="ann"),
        ("back_up", {"at": "lab"}),
        ("split", {"at": "lab"}),
        (chance.choice(("withdraw_images", *IMAGE_REMOVALS, "withdraw_set")), removal),
        ("restore", {"at": "lab"}),
        ("resume", {"at": "lab", "repeats": 1}),
    ]


def viewer_after_a_removal(chance, data):
    """Let a viewer open an encrypted batch that has lost an image."""
    removal = (
        chance.choice(IMAGE_REMOVALS),
        {"data": data, "image": chance.choice((0, 2, 2)), "signer": "author"},
    )
    kind = chance.choice(("encrypted", "encrypted-in-parts", "encrypted-in-parts"))
    return [_publish(kind), removal, ("grant_view", {"at": "lab", "data": data})]


def one_of_two_sets_deleted(chance, data):
    """Hide and delete one of two sets that share files."""
    deleted, kept = chance.sample((data, data + 1), 2)
    return [
        _publish("plain"),
        ("publish_version", {"at": "lab", "data": data, "kind": "plain", "shares": "files"}),
        ("hide_set", {"at": "lab", "data": deleted, "deletes": 1}),
        _fetch(kept),
    ]


def theft(chance, data):
    """Let a thief withdraw a fetched image, and undo that."""
    publish = _publish(chance.choice(UPLOADED_FOLDERS))
    return [publish, _fetch(data), ("undo_thiefs_withdrawal", {"data": data}), _fetch(data)]


PLOTS = (
    *[second_thoughts] * 3,
    *[erased_pixels_return] * 2,
    removal_through_another_set,
    lost_decision,
    viewer_after_a_removal,
    one_of_two_sets_deleted,
    theft,
)
"""A plot with several variants is listed more often."""
