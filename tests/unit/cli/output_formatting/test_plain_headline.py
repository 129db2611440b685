"""The first line of an audit, as people read it."""

import pytest

from facechain.cli.output_formatting.audit import plain_headline
from facechain.consensus.audit.combine_registrations import Result, registration_headline


@pytest.mark.parametrize(
    "facts, expected",
    [
        ({}, "registered as AI-generated"),
        ({"has_replaced_faces": True}, "registered as a photograph with replaced faces"),
        ({"is_reproduced": True}, "registered as AI-generated and attested by another key"),
        ({"is_recoded": True}, "registered as AI-generated; same pixels, but the file was re-encoded"),
    ],
)
def test_a_verified_image_is_described_in_one_phrase(facts: dict[str, bool], expected: str) -> None:
    assert (
        plain_headline(registration_headline(Result.VERIFIED, (), **{"is_reproduced": False, **facts}))
        == expected
    )
