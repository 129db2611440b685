"""A receipt reports the progress of a batch from that of its statements."""

from facechain.client.base.responses import Receipt
from facechain.client.submitting.receipts import MISSING, StatementProgress, SubmissionReceipt
from support.chain import SUBMITTER

NETWORK = bytes(32)


def receipt(*levels: str) -> SubmissionReceipt:
    return SubmissionReceipt(
        network=NETWORK,
        author=SUBMITTER.public,
        group=bytes(32),
        images=2,
        stages=(),
        parts=tuple(
            StatementProgress(
                slot=f"part-{number}", label=f"part {number}", level=level, confirmations=number
            )
            for number, level in enumerate(levels)
        ),
        objects={"sent": 0},
    )


def test_a_receipt_is_at_the_level_of_its_lowest_part() -> None:
    assert receipt("confirmed", "sealed").level == "sealed"
    assert receipt("relayed", "queued", "confirmed").level == "queued"
    assert receipt("confirmed", MISSING).level == MISSING
    assert receipt("confirmed", MISSING).missing == ("part-1",)
    assert receipt("confirmed", Receipt.REFUSED).to_json()["complete"] is False
    assert receipt("confirmed", "confirmed").to_json()["confirmations"] == 0
