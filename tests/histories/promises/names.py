"""The promises that every history must keep."""

PROMISES = {
    "conflict-unverified": "Nothing is verified from a chain that conflicts with the reader's checkpoint.",
    "honest-not-invalid": "Honest evidence never fails.",
    "final-proof-lasts": "A final proof keeps its result offline.",
    "newcomer-right": "A newcomer's audit has the model's result.",
    "returning-as-newcomer": "At a current node, a returning reader gets a newcomer's answer, if need be after advice.",
    "behind-said": "An answer from below the reader's checkpoint says that the node is behind, and no audit passes there.",
    "removal-takes-effect": "What `retract` and `erase` acknowledged holds once it is mined.",
    "removed-not-served": "A node hands out no file that its chain has withdrawn or erased.",
    "removed-stays-out": "No removed image returns to a fetched folder, unless it was reinstated.",
    "kept-back": "A file that its author kept back reaches nobody.",
    "hidden-not-served": "A node hands out no image that its operator has hidden, also after a restart or a restore.",
    "viewer-opens": "A viewer gets the remaining images of an encrypted batch, and no others.",
    "whole-means-fetchable": "A settled node calls a set whole exactly if a reader can fetch it there.",
    "act-proven-or-named": "In the end, each acknowledged act is on the chain, or `doctor` names it.",
    "loss-noticed": "A node that has lost final blocks or uploads says so.",
    "repair-loses-nothing": "An advised step destroys no file and no block.",
    "advice-works": "After the advised steps, the damage is repaired.",
    "outcome-predicted": "A command succeeds or is refused as the model predicts.",
    "act-takes-effect": "An acknowledged publication, vote or decision is in force once it is mined.",
    "effect-as-saved": "Each step of a saved history takes effect, unless its line says otherwise.",
    "node-as-model": "A node reports the model's roles, final block, result of each image and state of each file.",
    "unknown-not-found": "An unknown image is NOT FOUND at a current node.",
    "erased-leaves-disk": "A node deletes each erased file.",
    "upload-stays": "An upload stays on disk until it is erased, deleted or destroyed.",
    "published-is-served": "A node hands out each published image that it has, unless that is removed or hidden.",
    "mirror-gets-files": "A mirror gets each image of a valid set that its peer hands out.",
    "no-false-alarm": "`doctor` and `db verify` report no loss or damage that the model does not predict.",
    "fetched-not-altered": "A folder that only `fetch` wrote is never ALTERED.",
    "table-lists-folder": "The table that `fetch` writes lists exactly the images of its folder.",
    "folder-fault-noticed": "The check of a folder notices a changed, missing or withdrawn image.",
    "statement-waits-again": "What a rollback or a reorganisation drops waits for a new block, if it is still valid.",
    "nodes-agree": "Connected nodes choose the same chain.",
    "clock-distrusted": "A node distrusts a clock that has jumped, does not mine behind its tip, and takes no future block.",
    "clock-recovers": "A minute after all clocks are right and `doctor`'s plan is done, every node is healthy.",
    "clock-named": "A reader with a wrong clock gets the right result, or is told of the clock.",
    "no-traceback": "No command or node ends with a traceback.",
}


class Violation(Exception):
    def __init__(self, promise, found):
        super().__init__(f"{promise}: {PROMISES[promise]} Found: {found}")
        self.promise = promise
