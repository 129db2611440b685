"""The terms of use that a registration states or implies."""

import pytest

from facechain.consensus.audit import model_terms as terms
from facechain.consensus.audit.privacy_claims import DescribedStage
from support.reinstated import History


def test_stated_terms_do_not_replace_those_of_celeba():
    found = terms.model_terms(min(terms.CELEBA_GENERATORS), {"terms": "CC0"})
    assert found == f"{terms.CELEBA_TERMS}; the author also states: CC0"
    assert terms.model_terms(None, {"terms": "CC0"}) == "CC0"


def test_plain_registration_has_no_terms_and_no_declared_origin():
    provenance = History().judge().primary.provenance
    assert (terms.registered_terms(provenance), terms.has_declared_origin(provenance)) == (None, False)


@pytest.mark.parametrize("stated", [None, "CC0"])
@pytest.mark.parametrize("ancestor", ["portraits", "celeba-32", "another"])
def test_authors_terms_are_separated_from_inherited_ones(ancestor, stated):
    found = terms.model_terms(None, {"trained_from": ancestor} | ({"terms": stated} if stated else {}))
    assert terms.authors_terms(found) == stated
    assert terms.without_inherited_credit(found) == (found if ancestor == "celeba-32" else stated)


def test_added_terms_are_read_back_from_joined_ones():
    assert terms.added_terms(terms.joined_terms("CC BY 4.0", "Cite us")) == "Cite us"
    assert terms.added_terms(terms.joined_terms("CC BY 4.0", None)) is None


def test_generators_terms_come_before_those_of_the_named_model():
    model = DescribedStage.of({"artifact": None, "details": {"terms": "CC0"}})
    generation = {"checkpoint_sha256": min(terms.CELEBA_GENERATORS)}
    assert terms.image_terms(model, generation) == f"{terms.CELEBA_TERMS}; the author also states: CC0"
    assert terms.image_terms(model, {}) == "CC0"
