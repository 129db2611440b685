"""Released functions of `consensus/` that the product no longer calls keep their results."""

from facechain.consensus._compat import common_result, format_iso_time
from facechain.consensus.audit.combine_registrations import LocalRegistration, Result
from facechain.consensus.audit.revocation import RevocationFacts, reasons_of


def test_common_result_follows_the_oldest_registration():
    fine = LocalRegistration(reasons=())
    withdrawn = LocalRegistration(reasons=reasons_of(RevocationFacts(author=bytes(32), retracted_height=7)))
    assert common_result([fine, withdrawn]) is Result.VERIFIED
    assert common_result([withdrawn, fine]) is Result.WITHDRAWN


def test_iso_time_keeps_its_form():
    assert format_iso_time(86_399_999) == "1970-01-01T23:59:59+00:00"
    assert format_iso_time(2**63) == f"{2**63} ms"
