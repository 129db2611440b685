import hashlib
import itertools
from collections import Counter

import numpy as np
import pytest

from facechain.gan.base.errors import ConfigError
from facechain.media.portraits.codes import COLUMNS, PERSON, SCENE, portrait_codes
from facechain.media.portraits.labels import portrait_request
from facechain.media.portraits.options import ATTRIBUTES, PERSON_ATTRIBUTES, PortraitOptions

SEED = bytes(range(32))


def requested(options, count):
    return [portrait_request(SEED, index, options).attributes for index in range(count)]


@pytest.mark.parametrize(
    "restrictions",
    [(), ("age=20-29,30-49",), ("age=3-9,10-19,50-69,70+", "skin=dark,light"), ("sex=male", "skin=dark")],
)
def test_any_number_of_people_is_balanced_and_a_round_has_every_combination(restrictions):
    options = PortraitOptions.parse(restrictions)
    people = requested(options, 150)
    for name, count in itertools.product(PERSON_ATTRIBUTES, range(1, 150)):
        found = Counter(person[name] for person in people[:count])
        counts = [found.pop(value, 0) for value in options.values(name)]
        assert not found
        assert max(counts) - min(counts) <= 1
    combinations = set(itertools.product(*map(options.values, PERSON_ATTRIBUTES)))
    second_round = people[len(combinations) : 2 * len(combinations)]
    assert {tuple(person[name] for name in PERSON_ATTRIBUTES) for person in second_round} == combinations


def test_glasses_are_rare_unless_asked_for_and_yaw_and_smile_are_mixed():
    images = requested(PortraitOptions(), 2_000)
    shares = Counter(pair for image in images for pair in image.items())
    assert shares["glasses", "yes"] / 2_000 == pytest.approx(1 / 8, abs=0.02)
    assert shares["smile", "yes"] / 2_000 == pytest.approx(1 / 2, abs=0.04)
    assert min(shares["yaw", side] for side in ATTRIBUTES["yaw"]) > 600
    assert {image["glasses"] for image in requested(PortraitOptions.parse(["glasses=yes"]), 20)} == {"yes"}


def test_a_person_keeps_their_numbers_and_attributes_while_the_scene_changes():
    codes, requests = portrait_codes(SEED, range(8), PortraitOptions(per_person=4))
    assert [request.person for request in requests] == [0, 0, 0, 0, 1, 1, 1, 1]
    kept = np.column_stack([codes[:, PERSON], codes[:, [COLUMNS[name] for name in PERSON_ATTRIBUTES]]])
    assert np.unique(kept, axis=0, return_counts=True)[1].tolist() == [4, 4]
    assert len(np.unique(codes[:, SCENE], axis=0)) == 8
    for code, request in zip(codes, requests, strict=True):
        assert all(
            code[COLUMNS[name]] == ATTRIBUTES[name][value] for name, value in request.attributes.items()
        )
    assert np.array_equal(portrait_codes(SEED, [6], PortraitOptions(per_person=4))[0][0], codes[6])


def test_codes_never_change_because_registered_images_depend_on_them():
    options = PortraitOptions.parse(["age=0-2,20-29", "yaw=left,right"], per_person=3)
    codes = [portrait_codes(SEED, range(200), asked)[0] for asked in (PortraitOptions(), options)]
    assert hashlib.sha256(np.stack(codes).astype("<f4").tobytes()).hexdigest()[:16] == "ed860b644cedd11e"


@pytest.mark.parametrize("variety", ["low", "high"])
def test_a_variety_keeps_the_labels_and_each_label_is_nearest_to_its_number(variety):
    codes, requests = portrait_codes(SEED, range(300), PortraitOptions(per_person=3, variety=variety))
    assert requests == portrait_codes(SEED, range(300), PortraitOptions(per_person=3))[1]
    for name, values in ATTRIBUTES.items():
        nearest = np.abs(codes[:, [COLUMNS[name]]] - list(values.values())).argmin(axis=1)
        assert [list(values)[place] for place in nearest] == [row.attributes[name] for row in requests]


def test_studio_keeps_the_labels_and_the_order_of_their_numbers():
    codes, requests = portrait_codes(SEED, range(300), PortraitOptions(variety="studio"))
    assert requests == portrait_codes(SEED, range(300), PortraitOptions())[1]
    for name, values in ATTRIBUTES.items():
        ranks = np.unique(codes[:, COLUMNS[name]], return_inverse=True)[1]
        assert [list(values)[rank] for rank in ranks] == [row.attributes[name] for row in requests]


@pytest.mark.parametrize("variety", ["studio", "low", "normal", "High"])
def test_spelling_and_order_do_not_matter_and_a_stage_gives_the_options_back(variety):
    options = PortraitOptions.parse(
        ["Sex = Female", "age=30-49", "age=20-29, 30-49"], per_person=4, variety=variety
    )
    assert options.restrictions == ("age=20-29,30-49", "sex=female")
    details = {name: str(value) for name, value in options.details().items()}
    assert PortraitOptions.from_details(details) == options
    with pytest.raises(ConfigError, match="not state the portrait options"):
        PortraitOptions.from_details({**details, "sampling": "facechain-portrait-sampling-2"})


@pytest.mark.parametrize(
    "wrong, right",
    [
        ("race=any", "age, sex, skin, yaw, smile, glasses"),
        ("female", "age, sex, skin, yaw, smile, glasses"),
        ("age=25", "0-2, 3-9, 10-19, 20-29, 30-49, 50-69, 70+"),
        ("smile", "no, yes"),
    ],
)
def test_a_wrong_name_or_value_gets_the_right_ones(wrong, right):
    with pytest.raises(ConfigError) as caught:
        PortraitOptions.parse([wrong])
    assert right in caught.value.diagnostics()


def test_adult_is_recorded_as_the_groups_from_20_on():
    options = PortraitOptions.parse(["Age=Adult,3-9"])
    assert options == PortraitOptions.parse(["age=3-9,20-29,30-49,50-69,70+"])
    assert options.details()["with"] == "age=3-9,20-29,30-49,50-69,70+"
