"""The terms of use that a registration states or implies."""

from facechain.consensus.audit import model_terms as terms
from support.reinstated import History


def test_stated_terms_do_not_replace_those_of_celeba():
    found = terms.model_terms(min(terms.CELEBA_GENERATORS), {"terms": "CC0"})
    assert found == f"{terms.CELEBA_TERMS}; the author also states: CC0"
    assert terms.model_terms(None, {"terms": "CC0"}) == "CC0"


def test_plain_registration_has_no_terms_and_no_declared_origin():
    provenance = History().judge().primary.story
    assert (terms.registered_terms(provenance), terms.has_declared_origin(provenance)) == (None, False)
