"""The functions of release 0.2.0 that check a file and weigh its signals, under their old names."""

import pytest
from PIL.PngImagePlugin import PngInfo

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.detection import (
    Finding,
    Heard,
    Layer,
    conclude,
    hear_field,
    hear_manifest,
    hear_no_registry,
    hear_registry,
    hear_unchecked,
    hear_unknown_trustmark,
    hear_watermark,
)
from facechain.media.marks.source_type_reader import SOURCES
from support.marking import marker, picture

TRAINED = f"{SOURCES}trainedAlgorithmicMedia"
CAMERA = f"{SOURCES}digitalCapture"


def saying(source: str) -> bytes:
    """A picture with the field."""
    info = PngInfo()
    info.add_itxt("XML:com.adobe.xmp", f'<a i:DigitalSourceType="{source}"/>')
    return picture(pnginfo=info)


def found(*layers: Heard) -> tuple[Finding, str]:
    told = conclude(layers)
    return told.finding, told.headline


@pytest.mark.parametrize(
    "state, source, finding, sure",
    [
        ("trusted", TRAINED, Finding.MARKED, "high"),
        ("valid", TRAINED, Finding.MARKED, "medium"),
        ("unchecked", TRAINED, Finding.MARKED, "low"),
        ("invalid", TRAINED, Finding.ALTERED, "low"),
        ("trusted", CAMERA, Finding.OTHERWISE, "high"),
        ("invalid", CAMERA, Finding.OTHERWISE, "low"),
        ("", "", Finding.NOT_FOUND, None),
        ("damaged", "", Finding.NOT_FOUND, None),
        ("elsewhere", "", Finding.NOT_FOUND, None),
        ("trusted", "", Finding.NOT_FOUND, None),
    ],
)
def test_a_manifest_is_as_sure_as_its_signature(state: str, source: str, finding: Finding, sure: str) -> None:
    for signer in ("Example GmbH", ""):
        told = hear_manifest(state, signer=signer, sources=[source] if source else [])
        assert (told.finding, told.sure) == (finding, sure)
        assert told.text


def test_without_the_library_a_manifest_is_read_and_not_believed() -> None:
    with marker() as mark:
        marked = mark(picture())
    told = hear_unchecked(marked)
    assert (told.finding, told.sure) == (Finding.MARKED, "low")
    assert "the signature was not checked" in told.text
    assert hear_unchecked(picture()) == hear_manifest("", signer="", sources=())
    assert "damaged" in hear_unchecked(marked.replace(b"cbor\xa2", b"cbor\xff")).text


@pytest.mark.parametrize(
    "result, is_alike, pixels, look",
    [
        (Result.VERIFIED, False, ("marked", "high"), ("not-found", None)),
        (Result.WITHDRAWN, False, ("withdrawn", "high"), ("not-found", None)),
        (Result.UNVOUCHED, False, ("unvouched", "low"), ("not-found", None)),
        (Result.FAILED, False, ("cannot-tell", None), ("not-found", None)),
        (Result.NOT_FOUND, False, ("not-found", None), ("not-found", None)),
        (Result.CANNOT_TELL, False, ("cannot-tell", None), ("cannot-tell", None)),
        (Result.ALTERED, True, ("not-found", None), ("altered", "medium")),
        (Result.CANNOT_TELL, True, ("not-found", None), ("altered", "medium")),
        (Result.DISPUTED, True, ("not-found", None), ("withdrawn", "medium")),
    ],
)
def test_a_registry_speaks_for_pixels_or_for_the_look(
    result: Result, is_alike: bool, pixels: object, look: object
) -> None:
    first, second = hear_registry(result, "so it is", is_alike=is_alike)
    assert ((first.finding, first.sure), (second.finding, second.sure)) == (pixels, look)
    assert "so it is" in (first.text, second.text)


def test_a_watermark_leads_to_a_registration_and_proves_none() -> None:
    code = bytes(range(8))
    assert hear_watermark(None).finding is Finding.NOT_FOUND
    assert (hear_watermark(code).finding, hear_watermark(code).sure) == (Finding.MARKED, "low")
    copy = hear_watermark(code, "image 3")
    assert (copy.finding, copy.sure) == (Finding.ALTERED, "medium")
    assert hear_watermark(code, "image 3", is_exact=True).finding is Finding.MARKED


def test_a_trustmark_without_a_registration_claims_nothing_since_photographs_have_some() -> None:
    heard = hear_unknown_trustmark(bytes(range(8)))
    assert (heard.finding, heard.sure) == (Finding.NOT_FOUND, None)
    assert "0001020304050607" in heard.text


def test_without_a_registration_the_unsigned_metadata_decides() -> None:
    silent = (hear_manifest("", signer="", sources=()), hear_field(picture()))
    missing = hear_registry(Result.NOT_FOUND, "not registered", is_alike=False)
    assert found(*silent, *missing) == (
        Finding.NOT_FOUND,
        "No sign of AI generation was found, which does not prove that a camera took this image.",
    )
    assert found(*silent, *hear_no_registry("nobody answers"))[0] is Finding.CANNOT_TELL
    assert found(hear_field(saying(TRAINED)), *hear_no_registry("nobody answers")) == (
        Finding.MARKED,
        "This image is AI-generated, according to its unsigned metadata, which anybody can write.",
    )
    assert found(hear_field(saying(CAMERA)), *missing)[0] is Finding.OTHERWISE


@pytest.mark.parametrize("source", [TRAINED, CAMERA])
@pytest.mark.parametrize("result, finding", [(Result.VERIFIED, "marked"), (Result.WITHDRAWN, "withdrawn")])
def test_registered_pixels_overrule_all_that_the_file_states(
    source: str, result: Result, finding: str
) -> None:
    stated = (hear_manifest("trusted", signer="Example", sources=[source]), hear_field(saying(source)))
    assert found(*stated, *hear_registry(result, "registered", is_alike=False))[0] == finding


def test_a_field_can_be_an_element_and_a_file_unreadable() -> None:
    element = f"<a><i:DigitalSourceType> {TRAINED} </i:DigitalSourceType></a>".encode()
    assert hear_field(picture("JPEG", xmp=element)).finding is Finding.MARKED
    assert hear_field(b"no picture").finding is Finding.NOT_FOUND


def test_programs_get_each_layer() -> None:
    content = conclude([hear_field(saying(TRAINED))]).as_json()
    assert (content["result"], content["sure"]) == ("marked", "low")
    assert content["layers"] == [
        {
            "layer": Layer.FIELD.value,
            "result": "marked",
            "sure": "low",
            "says": "a label that says it is AI-generated; anybody can write that",
        }
    ]
