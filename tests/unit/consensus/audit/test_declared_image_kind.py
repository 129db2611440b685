"""What an author declares a batch's images to be."""

from facechain.consensus.audit.declared_image_kind import claimed_as, stand_in_details


def test_each_set_of_stand_ins_is_named_once():
    assert stand_in_details([None]) == {}
    assert stand_in_details(["b", None, "a", "b"]) == {
        "stand_ins": "a, b",
        "stand_ins_source": "declared synthetic by the author",
    }


def test_replaced_faces_are_named_before_any_other_kind():
    assert claimed_as(has_replaced_faces=True, is_composite=True) == "a photograph with replaced faces"
    assert claimed_as(has_replaced_faces=False, is_composite=True) == "partly AI-generated"
    assert claimed_as(has_replaced_faces=False) == "AI-generated"
