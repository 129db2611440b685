"""Ids of people, the digest of labels, the registration file and the card."""

import pytest

from facechain.consensus.payloads import MAX_VALUE_BYTES
from facechain.media.dataset.card import add_registration
from facechain.media.dataset.label_digest import LabelHashes, committed_columns
from facechain.media.dataset.people import portrait_columns
from facechain.media.dataset.registration_file import (
    FolderRegistration,
    read_registration,
    write_registration,
)
from facechain.media.dataset.table import image_stem
from facechain.media.portraits.options import PortraitOptions
from facechain.system.errors import FileRejected

ID = bytes(range(32))
REGISTRATION = FolderRegistration(
    network_id=ID, network_name="<b>[x](y)\n#", author=ID, batch=ID, parts=(ID,)
)
ROW = {"file_name": "images/00000003.png", "age": 31, "note": None}


def person(index, *restrictions, per_person=1, seed=ID, generator="ab"):
    options = PortraitOptions.parse(restrictions, per_person=per_person)
    return portrait_columns(seed, index, options, generator)["person_id"]


def test_person_keeps_the_id_in_a_batch_with_more_images_of_each():
    assert person(1) == person(7, per_person=4) == person(1, "smile=yes") == "b301f7e29f2ddc8e68d70d62"


def test_other_people_have_other_ids():
    assert len({person(0), person(1), person(0, seed=bytes(32)), person(0, generator="cd")}) == 4
    assert person(0, "sex=male") != person(0, "sex=female")


def matches(hashes, row):
    return hashes.has_values(image_stem(row), [row.get(name) for name in hashes.columns])


def test_digest_depends_on_the_salt_but_not_on_how_a_value_is_written():
    hashes, other = (LabelHashes.of([ROW], ["age", "note"], salt) for salt in (ID, bytes(32)))
    assert hashes.details()["labels_sha256"] != other.details()["labels_sha256"]
    assert matches(hashes, {"age": 31.0, "file_name": ".\\images\\00000003.png", "mine": 1})
    assert not matches(hashes, ROW | {"age": "31"})
    assert not matches(hashes, ROW | {"file_name": "images/00000004.png"})


def test_stage_names_as_many_columns_as_fit():
    names = [f"größe {number}" for number in range(200)]
    details = LabelHashes.of([ROW], names, ID).details()
    assert len(details["label_columns"].encode()) <= MAX_VALUE_BYTES
    assert list(committed_columns(details)[:40]) == names[:40]


def test_registration_file_is_told_from_a_damaged_and_a_foreign_one(tmp_path):
    write_registration(tmp_path, REGISTRATION)
    assert read_registration(tmp_path) == REGISTRATION
    path = tmp_path / "registration.json"
    text = path.read_text()
    for changed in (
        text[:-9],
        text.replace("registration-1", "registration-2"),
        text.replace(ID.hex(), "00"),
    ):
        path.write_text(changed)
        with pytest.raises(FileRejected):
            read_registration(tmp_path)
    path.write_text('{"transform": "affine"}')
    assert read_registration(tmp_path) is None


def test_older_card_gains_one_section_in_which_the_networks_name_stays_text(tmp_path):
    card = tmp_path / "README.md"
    card.write_text("# Faces\n")
    for _ in range(2):
        add_registration(tmp_path, REGISTRATION, is_published=True, is_generated=True)
    assert card.read_text().startswith("# Faces\n")
    assert card.read_text().count(r"**Network:** \<b\>\[x\](y) #") == 1
