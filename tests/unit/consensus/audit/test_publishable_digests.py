"""An evaluation shows a plain digest of real faces only if the generator's data set stage already does."""

import pytest

from facechain.consensus.audit.privacy_claims import DescribedStage
from facechain.consensus.audit.publishable_digests import digests_of_other_faces, publishable_details

DIGEST, OTHER = "d1" * 32, "c0" * 32
EVALUATION = {"generator_sha256": "ab" * 32, "split": "held-out people, share 0.125"}


def stage(details, artifact="00" * 32):
    return DescribedStage.of({"artifact": artifact, "details": details})


@pytest.mark.parametrize(
    "data_sets, name, published",
    [
        ([stage({}, DIGEST)], DIGEST, DIGEST),
        ([stage({}, OTHER)], DIGEST, "withheld"),
        ([], DIGEST, "withheld"),
        ([stage({}, OTHER)], f"salted {DIGEST}", f"salted {DIGEST}"),
        ([stage({"artifact": "salted commitment"}, OTHER)], DIGEST, OTHER),
    ],
    ids=["own data", "other faces", "unknown data", "commitment", "private run"],
)
def test_digest_is_kept_only_if_the_data_set_stage_shows_it(data_sets, name, published):
    evaluation = stage(EVALUATION | {"data_sha256": name})
    stages = [*data_sets, evaluation]
    assert dict(publishable_details(evaluation.details, stages)) == EVALUATION | {"data_sha256": published}
    assert digests_of_other_faces(stages) == ({DIGEST} if published == "withheld" else set())


def test_an_authors_own_stage_keeps_a_detail_of_the_same_name():
    own = stage({"data_sha256": DIGEST})
    assert publishable_details(own.details, [own]) == own.details
