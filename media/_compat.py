"""Keeps definitions from earlier releases that facechain itself no longer uses.

Programs can still import them by their old paths, which are listed in `facechain.moves`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from facechain.media.anonymization.face_covers import Cover
from facechain.media.formats.identification import PNG_SIGNATURE, Format
from facechain.media.marks.facts.fact_types import Certificate, ManifestFacts, Presence, Step
from facechain.media.marks.facts.origin_from_history import facts_of
from facechain.media.marks.facts.reader import read_facts, read_manifest_facts
from facechain.media.marks.facts.trust_lists import TrustLists
from facechain.media.marks.source_type_reader import term_of
from facechain.media.metadata.blocks import PNG_XMP, find_packets
from facechain.media.pixels.open_image import GREY_16, PNG_DEPTH_AT, TIFF_BITS, high_bytes, open_with_pillow
from facechain.media.pixels.pixel_hashing import MEDIA_TYPES, decode_image
from facechain.media.reencoding.reencode import WRITERS
from facechain.media.verdict.metadata_signals import check_manifest, check_metadata
from facechain.media.watermark.interface import BUILT_IN_WATERMARKS
from facechain.media.watermark.reading import COPY_SIDES, read
from facechain.media.watermark.small_crop_search import PILOT_WAVES, carriers_at, places_of
from facechain.media.watermark.wave_pattern import DATA, PILOTS, WAVES

if TYPE_CHECKING:
    from PIL.Image import Image
    from PIL.ImageFile import ImageFile

    from facechain.media.anonymization.painter import FacePainter
    from facechain.media.anonymization.replacement import CoveredFace
    from facechain.media.anonymization.stand_ins.portraits import StandIns
    from facechain.media.faces.alignment import Array
    from facechain.media.faces.detection import Face
    from facechain.media.faces.new_face_checks import Network
    from facechain.media.pixels.pixel_hashing import Pixels
    from facechain.media.verdict.results import SignalResult
    from facechain.media.watermark.interface import Watermarks
    from facechain.media.watermark.reading import DecodedWatermark
    from facechain.media.watermark.small_crop_search import Poses
    from facechain.media.watermark.wave_pattern import Carriers

SIMPLE: Final = {20: False, 21: True}
"""Maps the numbers with which CBOR encodes false and true (its "simple values") to Python's booleans."""
PNG_KEYWORD: Final = PNG_XMP.encode() + b"\0"
PNG_ALPHA_COLOURS = frozenset({4, 6})
"""The PNG colour types with an alpha channel. Unused here; kept for programs written against earlier releases."""
PERCEPTUAL_HASH_FORMATS = tuple(MEDIA_TYPES.values())
"""Pillow's names of the formats from which a perceptual hash can be computed."""
OPAQUE_MODES = frozenset({"1", "L", "P", "RGB"})
"""Pillow's modes without an alpha channel. Unused here; kept for programs written against earlier releases."""
SAVING: Final[Mapping[Format, Mapping[str, Any]]] = MappingProxyType({item: {} for item in WRITERS})
"""A mapping whose keys are the image formats that can be watermarked.

The values (encoder options) are empty, because each file is re-encoded with its own settings.
"""
COLOURED: Final = frozenset({"RGB", "RGBA"})
"""Pillow's RGB modes. facechain no longer uses this constant, but other programs may import it."""
FINE_MOVES: Final = 256


def replace_faces(
    image: Array,
    faces: Sequence[Face],
    painter: FacePainter,
    *,
    steer: bool,
    rng: np.random.Generator,
    network: Network | None = None,
    stand_ins: StandIns | None = None,
    cover: Cover = Cover.FILL,
) -> tuple[tuple[CoveredFace, ...], Array]:
    """Replace all `faces` of an RGB image in place, with `apply_treatments`. The descriptions are sorted by box."""
    from facechain.media.anonymization.replacement import Action, Treatment, apply_treatments

    treatments = [Treatment(target=face, action=Action.REPLACE) for face in faces]
    outcomes, kept = apply_treatments(
        image, treatments, painter, steer=steer, rng=rng, network=network, stand_ins=stand_ins, cover=cover
    )
    return tuple(sorted(filter(None, outcomes), key=lambda face: face.box)), kept


def read_packet(data: bytes) -> bytes:
    """Return the first XMP packet of an image file, or empty bytes if it has none."""
    return next(iter(find_packets(data)), b"")


def add_source(data: bytes) -> bytes:
    """Label an image as synthetic in its XMP. An AVIF file without XMP is returned unchanged.

    Raises:
        MarkError: the image's metadata states a conflicting origin.
    """
    from facechain.media.marks.source_type_writer import choose_source, with_source

    return with_source(data, choose_source(data)).data


def eight_bits(picture: ImageFile, data: bytes) -> Image | None:
    """Return an image with 8 bits per channel, or None if reducing it to 8 bits would lose information.

    A 16-bit image loses nothing if it was widened from 8 bits. Its low bytes are then all zero, or all equal
    to the high bytes.
    """
    if picture.mode.startswith(GREY_16):
        samples = np.asarray(picture)
        high, low = samples >> 8, samples & 0xFF
    elif picture.mode in {"I", "F"} or _tiff_bits(picture) > 8:
        return None
    elif data.startswith(PNG_SIGNATURE) and data[PNG_DEPTH_AT] > 8:
        lower = _png_low_bytes(data)
        if lower is None:
            return None
        high, low = np.asarray(picture), np.asarray(lower)
    else:
        return picture
    if low.any() and not np.array_equal(high, low):
        return None
    return high_bytes(picture) if picture.mode.startswith(GREY_16) else picture


def _tiff_bits(picture: ImageFile) -> int:
    """Return the largest bit depth of a TIFF's channels, or 8 for any other format."""
    return max(map(int, getattr(picture, "tag_v2", {}).get(TIFF_BITS, (8,))))


def _png_low_bytes(data: bytes) -> Image | None:
    """Return the low 8 bits of each value in a 16-bit colour PNG, as an image; None if the PNG is not RGB or RGBA.

    Pillow keeps only the high byte of each value, so it is made to read the file with the opposite byte
    order.
    """
    picture = open_with_pillow(data)
    tile = picture.tile[0]
    if tile.args not in {"RGB;16B", "RGBA;16B"}:
        return None
    picture.tile = [tile._replace(args=tile.args.replace("16B", "16L"))]
    picture.load()
    return picture


def watermark_file(data: bytes, code: bytes, watermarks: Watermarks = BUILT_IN_WATERMARKS) -> bytes:
    """Check that `data` is a valid image file, and return a copy with a watermark that carries `code`."""
    from facechain.media.watermark.add_to_file import add_watermark

    decode_image(data)
    return add_watermark(data, code, watermarks).data


def read_in_edit(pixels: Pixels) -> DecodedWatermark | None:
    """Return the watermark that an edited image inherited from its original, or None if none is found.

    This copes with inpainting, enlarging and outpainting. It leaves out the slow searches of `read` for small
    crops and collages. facechain itself reads all watermarks (`several_watermarks`), but other programs may call this.
    """
    return read(pixels, sides=COPY_SIDES[:1])


def data_at(spectrum: Carriers, poses: Poses) -> Carriers:
    """Read the watermark's data-carrying waves from an image's spectrum, for each guess at how it was transformed.

    Each row of `poses` is one guess: scale, angle, stretch and flip. The result has a row of complex
    amplitudes for each guess, corrected for the shift of the image that fits best.

    facechain itself measures a straightened image instead (`straighten_image`), but other programs may call this.
    """
    places = places_of(poses, WAVES)
    pilots = carriers_at(spectrum, places[:, DATA:]) * PILOTS.conj()
    grid = np.zeros((len(poses), FINE_MOVES, FINE_MOVES), np.complex64)
    grid[:, PILOT_WAVES[:, 0] % FINE_MOVES, PILOT_WAVES[:, 1] % FINE_MOVES] = pilots
    best = np.fft.ifft2(grid).real.reshape(len(poses), -1).argmax(axis=1)
    moves = np.stack(np.divmod(best, FINE_MOVES), axis=1) / FINE_MOVES
    turns = np.exp(2j * np.pi * (moves @ WAVES[:DATA].T)).astype(np.complex64)
    moved: Carriers = carriers_at(spectrum, places[:, :DATA]) * turns
    return moved


def hear_marks(data: bytes, *, roots: bytes = b"") -> tuple[SignalResult, SignalResult]:
    """Check whether a file's metadata says that the image is AI-generated.

    Return two results: one for the signed C2PA manifest, and one for the unsigned metadata. `roots` are the
    PEM certificates that are trusted for the manifest's signature.
    """
    file = read_facts(data, trust=TrustLists(signers=roots))
    return check_manifest(file.manifest), check_metadata(file)


def hear_field(data: bytes) -> SignalResult:
    """Check whether a file's unsigned metadata says that the image is AI-generated."""
    return check_metadata(read_facts(data))


def hear_unchecked(data: bytes) -> SignalResult:
    """Check whether a file's C2PA manifest says that the image is AI-generated, without verifying its signature."""
    manifest = read_manifest_facts(data)
    state = "unchecked" if manifest.steps else manifest.presence.value
    return hear_manifest(state, signer="", sources=manifest.sources)


def hear_manifest(state: str, *, signer: str, sources: Sequence[str]) -> SignalResult:
    """Return what a C2PA manifest shows about whether an image is AI-generated, given only a summary of the manifest.

    `state` is `trusted`, `valid`, `invalid`, `unchecked`, `elsewhere` (only linked to) or `damaged`.
    `sources` are the manifest's IPTC terms for how the image was made.
    """
    if state not in {"trusted", "valid", "invalid", "unchecked"}:
        return check_manifest(ManifestFacts(presence=Presence(state or "none")))
    is_valid = None if state == "unchecked" else state != "invalid"
    step = Step(
        id="",
        signer=signer,
        sources=tuple(map(term_of, sources)),
        signature_valid=is_valid,
        certificate=Certificate.VALID,
        signer_trusted=state == "trusted",
    )
    return check_manifest(facts_of((step,), image_unchanged=is_valid))
