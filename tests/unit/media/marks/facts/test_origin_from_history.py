"""The origin is found wherever a chain of manifests names it, with C2PA's library and without."""

import sys

import brotli
import pytest

from facechain.media.formats.chunks import png_chunk
from facechain.media.marks.facts.fact_types import Origin, Presence
from facechain.media.marks.facts.origin_from_history import ACTIONS_MAX
from facechain.media.marks.facts.reader import read_facts
from facechain.media.marks.manifest_parser import (
    INFLATED_BYTES_MAX,
    MANIFESTS_MAX,
    STORE_TEXT_BYTES_MAX,
    find_store,
)
from facechain.media.marks.source_type_reader import SOURCES
from support.credentials import CAMERA, GENERATED, action, created, edited, maker, signed
from support.manifests import box, named, store
from support.marking import Listener, picture

STUDIO, GENERATOR, LENS = maker("Studio"), maker("Generator"), maker("Lens")
EXIF = {"label": "stds.exif", "kind": "Json", "data": {"exif:Make": "Example", "exif:Model": "One"}}


@pytest.fixture(params=["checked", "unchecked"])
def read(request, monkeypatch):
    def read(data):
        with monkeypatch.context() as patch:
            if request.param == "unchecked":
                patch.setitem(sys.modules, "c2pa", None)
            manifest = read_facts(data).manifest
        assert manifest.is_checked == (request.param == "checked" and manifest.presence is Presence.PRESENT)
        return manifest

    return read


def generated():
    return created(GENERATOR, GENERATED)


def photograph():
    return created(LENS, CAMERA)


def in_png(content):
    return picture()[:33] + png_chunk(b"caBX", content) + picture()[33:]


CHAINS = {
    "cropped": (lambda: edited(STUDIO, generated()), Origin.GENERATED, "Generator"),
    "converted twice": (
        lambda: edited(LENS, edited(STUDIO, generated(), action("converted"))),
        Origin.GENERATED,
        "Generator",
    ),
    "photographed later": (
        lambda: edited(LENS, generated(), action("edited", CAMERA)),
        Origin.GENERATED,
        "Generator",
    ),
    "generated component": (
        lambda: edited(STUDIO, photograph(), componentOf=generated()),
        Origin.COMPOSITE,
        "Generator",
    ),
    "generated input": (
        lambda: edited(STUDIO, photograph(), inputTo=generated()),
        Origin.COMPOSITE,
        "Generator",
    ),
    "generative fill": (
        lambda: edited(STUDIO, photograph(), action("edited", GENERATED)),
        Origin.COMPOSITE,
        "Studio",
    ),
    "cropped photograph": (lambda: edited(STUDIO, photograph()), Origin.CAMERA, "Lens"),
    "photograph as component": (
        lambda: edited(STUDIO, picture(), action("resized"), componentOf=photograph()),
        Origin.UNSTATED,
        None,
    ),
    "drawing": (lambda: created(STUDIO, "digitalCreation"), Origin.OTHER, "Studio"),
    "https": (
        lambda: signed(
            STUDIO, action("created", digitalSourceType=SOURCES.replace("http", "https") + GENERATED)
        ),
        Origin.GENERATED,
        "Studio",
    ),
    "parameter": (
        lambda: edited(
            STUDIO,
            picture(),
            action("edited", parameters={"com.adobe.digitalSourceType": SOURCES + GENERATED}),
        ),
        Origin.GENERATED,
        "Studio",
    ),
    "template": (
        lambda: signed(
            STUDIO,
            action("created", "digitalCreation"),
            action("edited"),
            templates=(action("edited", GENERATED),),
        ),
        Origin.GENERATED,
        "Studio",
    ),
    "unused template": (
        lambda: created(LENS, CAMERA, templates=(action("edited", GENERATED),)),
        Origin.CAMERA,
        "Lens",
    ),
    "ingredient without a manifest": (
        lambda: signed(
            STUDIO,
            action("resized"),
            ingredients=(
                ({"relationship": "parentOf", "digital_source_type": SOURCES + GENERATED}, picture()),
            ),
        ),
        Origin.GENERATED,
        "Studio",
    ),
    "camera that signs only EXIF": (lambda: signed(LENS, assertions=(EXIF,)), Origin.CAMERA, "Lens"),
    "compressed": (
        lambda: created(GENERATOR, GENERATED, settings={"core": {"prefer_compress_manifests": True}}),
        Origin.GENERATED,
        "Generator",
    ),
}


@pytest.mark.parametrize("make, origin, signer", CHAINS.values(), ids=CHAINS)
def test_the_origin_is_found_with_the_signer_who_names_it(read, make, origin, signer):
    manifest = read(make())
    assert (manifest.origin, manifest.origin_step and manifest.origin_step.signer) == (origin, signer)
    assert not manifest.is_broken


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "TIFF", "GIF", "AVIF"])
def test_every_format_is_read(read, form):
    assert read(picture(form)).presence is Presence.NONE
    assert read(created(GENERATOR, GENERATED, data=picture(form))).sources == (GENERATED,)


def test_each_step_names_its_signer_and_the_step_that_used_it(read):
    steps = read(edited(STUDIO, edited(STUDIO, photograph()), componentOf=generated())).steps
    assert [(step.relationship, step.used_by, step.signer, step.sources) for step in steps] == [
        ("active", None, "Studio", ("humanEdits",)),
        ("parentOf", 0, "Studio", ("humanEdits",)),
        ("parentOf", 1, "Lens", (CAMERA,)),
        ("componentOf", 0, "Generator", (GENERATED,)),
    ]
    assert (steps[3].software, steps[3].actions) == (("Example Studio",), ("c2pa.created",))


def test_the_address_of_a_manifest_is_reported_and_not_fetched(read):
    with Listener() as server:
        packet = f'<rdf:Description dcterms:provenance="{server.url}/a.c2pa"/>'
        manifest = read(picture("JPEG", xmp=packet.encode()))
    assert (manifest.presence, manifest.address, server.asked) == (
        Presence.ELSEWHERE,
        f"{server.url}/a.c2pa",
        [],
    )


def test_a_store_that_is_cut_short_is_damaged(read):
    assert read(in_png(find_store(generated())[:-9])).presence is Presence.DAMAGED
    assert read(in_png(b"no store")).presence is Presence.DAMAGED


@pytest.mark.parametrize(
    "make, limit",
    [
        (lambda: in_png(named("c2pa", *(named(f"{n}") for n in range(MANIFESTS_MAX + 1)))), MANIFESTS_MAX),
        (
            lambda: in_png(
                named(
                    "c2pa",
                    named("a", box(b"brob", brotli.compress(bytes(2 * INFLATED_BYTES_MAX), quality=1))),
                )
            ),
            INFLATED_BYTES_MAX,
        ),
        (
            lambda: in_png(store(named("other", box(b"cbor", bytes(STORE_TEXT_BYTES_MAX + 1))))),
            STORE_TEXT_BYTES_MAX,
        ),
        (
            lambda: signed(STUDIO, action("created", GENERATED), *[action("edited")] * ACTIONS_MAX),
            ACTIONS_MAX,
        ),
    ],
    ids=["manifests", "compression", "text", "actions"],
)
def test_a_store_beyond_a_limit_is_refused_with_that_limit(read, make, limit):
    manifest = read(make())
    assert manifest.presence is Presence.DAMAGED
    assert f" {limit} " in manifest.reason
