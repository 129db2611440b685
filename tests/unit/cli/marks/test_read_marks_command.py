"""`facechain read` on files that others signed."""

import json
from pathlib import Path

import pytest
from PIL.PngImagePlugin import PngInfo

from facechain.cli.main import run
from facechain.media.formats.chunks import png_chunk
from support.credentials import GENERATED, created, edited, maker
from support.marking import picture

STUDIO = maker("Studio")


@pytest.fixture
def read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path))

    def read(data: bytes, *options: str) -> tuple[int, str]:
        (tmp_path / "image").write_bytes(data)
        exit_code = run(["read", str(tmp_path / "image"), *options])
        return exit_code, " ".join(capsys.readouterr().out.split())

    return read


def test_an_unmarked_file_is_answered_with_not_found(read) -> None:
    exit_code, text = read(picture())
    assert (exit_code, text.startswith("NOT FOUND: "), "facechain detect" in text) == (1, True, True)
    exit_code, text = read(picture(), "--json")
    marks = json.loads(text)
    assert (exit_code, marks["manifest"], marks["watermark"], marks["labels"]) == (1, None, None, [])


def test_an_expired_certificate_is_not_a_change(read) -> None:
    data = created(maker("Studio", days=-1), GENERATED)
    exit_code, text = read(data)
    assert exit_code == 0
    assert (
        "image unchanged since it was signed signature valid signer Studio (not trusted) certificate expired"
        in text
    )
    manifest = json.loads(read(data, "--json")[1])["manifest"]
    keys = ("state", "image_unchanged", "signature_valid", "certificate", "signer_trusted")
    assert [manifest[key] for key in keys] == ["valid", True, True, "expired", False]
    exit_code, text = read(data[:-10] + bytes([data[-10] ^ 1]) + data[-9:])
    assert (exit_code, "image CHANGED" in text) == (2, True)


def test_the_steps_are_listed_with_their_signers(read) -> None:
    _, text = read(edited(STUDIO, created(maker("Generator"), GENERATED)))
    assert "origin generated, according to step 2" in text
    assert "step 2 parent of step 1, signed by Generator (not trusted)" in text


def test_the_settings_name_the_trust_lists_unless_an_option_does(read, tmp_path: Path) -> None:
    data = created(STUDIO, GENERATED)
    (tmp_path / "studio.pem").write_bytes(STUDIO.root)
    (tmp_path / "other.pem").write_bytes(maker("Other").root)
    (tmp_path / "config.toml").write_text('c2pa_tsa_trust = "studio.pem"\n')
    assert "Studio (not trusted)" in read(data)[1]
    (tmp_path / "config.toml").write_text('c2pa_trust = "studio.pem"\n')
    assert "Studio (trusted)" in read(data)[1]
    assert "Studio (not trusted)" in read(data, "--trust", str(tmp_path / "other.pem"))[1]


def test_the_address_of_a_manifest_is_no_intact_mark(read) -> None:
    packet = b'<rdf:Description dcterms:provenance="https://manifests.invalid/a.c2pa"/>'
    exit_code, text = read(picture("JPEG", xmp=packet))
    assert (exit_code, "https://manifests.invalid/a.c2pa" in text) == (1, True)


def test_a_label_is_read_of_an_image_that_is_too_large_to_decode(read) -> None:
    info = PngInfo()
    info.add_text("parameters", "a harbour\nSteps: 20, Sampler: Euler a")
    data = picture(pnginfo=info)
    data = data[:8] + png_chunk(b"IHDR", (20_000).to_bytes(4) * 2 + data[24:29]) + data[33:]
    exit_code, text = read(data)
    assert exit_code == 0
    assert text.startswith("unsigned label AUTOMATIC1111 or a fork, in PNG text watermark not checked: ")
    assert "16384" in text.replace(",", "")


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_a_generator_is_named_without_its_prompt(read, options) -> None:
    info = PngInfo()
    info.add_text("parameters", "a harbour\nSteps: 20, Sampler: Euler a")
    _, text = read(picture(pnginfo=info), *options)
    assert "AUTOMATIC1111" in text
    assert "harbour" not in text
