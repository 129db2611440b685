"""The released wordings give the bytes that they gave when they were released, so that fetched folders stay exact."""

import hashlib
import json
import re
from itertools import product
from pathlib import Path
from types import SimpleNamespace

import pytest

from facechain.consensus.audit.declared_image_kind import claimed_as
from facechain.consensus.audit.model_terms import CELEBA_GENERATORS, CELEBA_TERMS, FROM_PORTRAITS_TERMS
from facechain.media.dataset import card
from facechain.media.dataset.croissant import Published
from facechain.media.dataset.registration_file import FolderRegistration
from facechain.media.dataset.table import encode_row
from facechain.media.dataset.table_summary import summarize_table
from facechain.media.portraits.options import ATTRIBUTES, SAMPLINGS
from facechain.media.portraits.recipe import PORTRAITS_SHA256

PINNED = Path(__file__).parents[3] / "vectors/cards.json"
RELEASED = (1, 2, 3, 4)
BATCH, NETWORK, AUTHOR = (bytes([number]) * 32 for number in (1, 2, 3))
LINK = f"https://faces.example.org/statement/{BATCH.hex()}?network={NETWORK.hex()}"


def generator(name, artifact, terms, details=(), **more):
    return {"model": SimpleNamespace(name=name, artifact=artifact, details=details), "terms": terms, **more}


KINDS = {
    **{
        name: generator("portraits", PORTRAITS_SHA256, card.PORTRAITS_TERMS, variety=name)
        for name in SAMPLINGS
    },
    "celeba-32": generator("faces", bytes.fromhex(min(CELEBA_GENERATORS)), CELEBA_TERMS),
    "own": generator("our_gan", bytes([4]) * 32, "Research *only*"),
    "declared": generator("house", bytes(32), None, is_declared=True, notes=("A <note>.",)),
    "submitted": {"model": None, "terms": None, "suffixes": (".avif", ".heic", ".jpg")},
}
PRIVATE = (("dp_epsilon", "8"), ("dp_delta", "1e-05"), ("dp_unit", "identity"))
REPORT = SimpleNamespace(name="report", artifact=bytes(32), details=PRIVATE)
SINCE_3 = {
    "from-portraits": generator(
        "tuned", bytes([5]) * 32, FROM_PORTRAITS_TERMS, details=(("start_sha256", PORTRAITS_SHA256.hex()),)
    ),
    "published-model": generator(
        "our_gan", bytes([4]) * 32, "CC0", details=PRIVATE, model_file="generator.onnx", reports=(REPORT,)
    ),
}
TRAINED = (("preset", "paper"), ("steps", "9"), ("batch", "4"), ("images_seen", "36"))


def stage(**details):
    return SimpleNamespace(details=tuple(details.items()))


def trained(details=(), **stages):
    return generator("run", bytes([6]) * 32, None, details=(*TRAINED, *details), **stages)


SINCE_4 = {
    "selection": {**KINDS["normal"], "clustering": stage(selected_from="1200")},
    "unreliable": {**KINDS["normal"], "filter": stage(comparison="unreliable")},
    "unfiltered": trained(),
    "private-unfiltered": trained(PRIVATE),
    "other-faces": trained(filter=stage(reference="other faces")),
    "partly-filtered": trained(filter=stage(reference="a part of the training data")),
    "filtered": trained(
        filter=stage(reference="all of the training data"), clustering=stage(selected_from="<b>")
    ),
}
PINNED_KINDS = [*product(RELEASED, KINDS), *product([3, 4], SINCE_3), *product([4], SINCE_4)]
KINDS |= SINCE_3 | SINCE_4


def texts(version, kind, title, link, author):
    variety = KINDS[kind].get("variety")
    labels = [{"cluster": number} for number in range(7)]
    for number, row in enumerate(labels if variety else ()):
        row |= {name: list(values)[number % len(values)] for name, values in ATTRIBUTES.items()}
        row |= {"person": number, "person_id": f"p{number}"}
    rows = (
        encode_row({"file_name": "images/0.png", **row, "my mood": "calm", "mine": 0.5}) for row in labels
    )
    about = card.DataCard(
        title="7 images, registered as AI-generated",
        images_hash=BATCH,
        columns=card.WORDINGS[version].column_meanings(labels[0], ["my mood"]),
        batch_title=title,
        author=author,
        version=version,
        **{"is_declared": False, **KINDS[kind]},
    )
    published = Published(batch=BATCH, network=NETWORK, author=author, time_ms=10**12, link=link)
    files = card.describe(about, summarize_table(rows, counted=card.counted_columns(variety)), published)
    registration = FolderRegistration(
        network_id=NETWORK,
        network_name="A_net",
        author=AUTHOR,
        batch=BATCH,
        parts=(BATCH,),
        writer="any",
        link=link,
    )
    files["README.md"] = card.with_registration(
        files["README.md"],
        registration,
        is_published=True,
        is_generated=kind not in {"declared", "submitted"},
        is_provable=variety is not None,
        version=version,
    )
    return files


def hashes(version, kind):
    """Hash each file over all its forms: with and without a title, a link and the author's name."""
    forms = product((None, "Fäces [2] of www.a.org #"), (None, LINK), (AUTHOR.hex(), "Example *Lab*"))
    found = [texts(version, kind, *form) for form in forms]
    return {
        name: hashlib.sha256("".join(files[name] for files in found).encode()).hexdigest()
        for name in found[0]
    }


@pytest.mark.parametrize("version, kind", PINNED_KINDS)
def test_released_wording_gives_the_pinned_files(version, kind):
    assert hashes(version, kind) == json.loads(PINNED.read_text())[str(version)][kind]


@pytest.mark.parametrize("version", RELEASED)
def test_released_wording_keeps_its_summary_and_its_note_on_missing_labels(version):
    flags = ("has_replaced_faces", "is_composite", "has_covered_faces")
    kinds = [claimed_as(**{flag: flag == chosen for flag in flags}) for chosen in (None, None, *flags)]
    assert card.WORDINGS[version].summary(1_200, kinds) == (
        "1,200 images, registered as AI-generated or a photograph with replaced faces or partly AI-generated "
        "or a photograph with covered faces"
    )
    assert card.WORDINGS[version].notes(("mood", "pose")) == (
        "These labels are missing, because only the author has them: mood, pose.",
    )


@pytest.mark.parametrize(
    "kind, remark",
    [
        (
            "selection",
            "The author chose these images from a batch of 1,200, so they are not a random sample.",
        ),
        ("unreliable", "real faces was unreliable, so some may be close copies of real faces."),
        (
            "unfiltered",
            "not compared with the generator's training data, so some may be close copies of real faces.",
        ),
        ("private-unfiltered", "not compared with the generator's training data."),
        ("other-faces", "not compared with the generator's training data, so"),
        ("partly-filtered", "only a part of the generator's training data, so"),
    ],
)
def test_card_and_croissant_file_say_what_the_stages_show(kind, remark):
    for text in texts(card.CARD_VERSION, kind, None, LINK, "Lab").values():
        assert remark in text


@pytest.mark.parametrize("kind", ["filtered", "normal", "celeba-32", "own", "declared", "submitted"])
def test_card_raises_no_false_alarm_and_names_no_python_version(kind):
    text = texts(card.CARD_VERSION, kind, None, LINK, "Lab")["README.md"]
    assert not re.search(r"Release filter|Selection|Python \d", text)
