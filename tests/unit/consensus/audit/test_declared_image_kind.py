"""What an author declares a batch's images to be."""

from facechain.consensus.audit.declared_image_kind import claimed_as, has_covered_faces, stand_in_details


def test_each_set_of_stand_ins_is_named_once():
    assert stand_in_details([None]) == {}
    assert stand_in_details(["b", None, "a", "b"]) == {
        "stand_ins": "a, b",
        "stand_ins_source": "declared synthetic by the author",
    }


def test_covered_faces_are_read_before_the_detail_for_earlier_releases():
    earlier, covered = ("content", "photograph with replaced faces"), ("faces", "covered")
    assert has_covered_faces(iter([earlier, covered]))
    assert not has_covered_faces([earlier])
    assert not has_covered_faces([covered])
    assert claimed_as(has_replaced_faces=True, has_covered_faces=True) == "a photograph with covered faces"


def test_replaced_faces_are_named_before_any_other_kind():
    assert claimed_as(has_replaced_faces=True, is_composite=True) == "a photograph with replaced faces"
    assert claimed_as(has_replaced_faces=False, is_composite=True) == "partly AI-generated"
    assert claimed_as(has_replaced_faces=False) == "AI-generated"
