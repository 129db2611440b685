"""Checks the C2PA manifests and watermarks in a sample of a registered batch's images.

The files come from the node or from a local folder. For a public batch, a file is checked only if it is
exactly the registered one. For a batch whose files are not published, no image or copy is sent to the node.

One check is that marking an image as AI-generated kept the C2PA manifests that the image already had. This is
measure 1.2 of the EU's Code of Practice on Transparency of AI-Generated Content.
"""

import io
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.image.remote_registry import RemoteRegistry
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, UsageError
from facechain.client.batch.open_folder_or_archive import open_source
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.media.errors import MarkError
from facechain.media.marks.facts.trust_lists import NO_TRUST, TrustLists
from facechain.media.marks.facts.unverified_manifest import read_unchecked
from facechain.media.marks.manifest_parser import find_store, maps_in, split_store
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.verdict.registry_search import VisualSearch, look_up

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Record
    from facechain.consensus.statement import BatchHeader
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

COPY_QUALITY: Final = 75
"""The JPEG quality at which an image is re-encoded without metadata, to test whether its marks survive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageMarks:
    """The findings about one image's C2PA manifest and watermark, for the compliance report."""

    manifest: dict[str, Any] | None
    """A summary of the image's C2PA manifest, or None if it has no readable manifest."""
    has_watermark: bool
    is_recovered: bool
    """Whether the image can still be traced to its origin after it is saved as a JPEG without metadata.

    If the image is published on the nodes, a node is given the JPEG and must find the image's C2PA manifest.
    Otherwise, a search for the JPEG, as in `facechain detect`, must find the image's registration.
    """
    has_self_made_signer: bool = False
    """Whether the certificate that signed the image's C2PA manifest seems self-made, not issued by a public authority."""
    has_earlier_marks: bool = False
    has_lost_marks: bool = False
    """Whether marking the image as AI-generated removed or changed a C2PA manifest that it already had."""
    has_original: bool = False
    """Whether the user supplied the image as it was before it was labelled as AI-generated, so the two were compared."""

    @property
    def is_marked(self) -> bool:
        """Whether a valid, signed manifest says that the image is synthetic."""
        from facechain.media.verdict.metadata_signals import SYNTHETIC

        manifest = self.manifest
        return (
            manifest is not None
            and manifest["state"] in {"trusted", "valid"}
            and not SYNTHETIC.keys().isdisjoint(manifest["sources"])
        )


async def check_image_marks(
    client: NodeApi,
    records: Sequence[Record],
    header: BatchHeader,
    *,
    folder: Path | None,
    trust: TrustLists = NO_TRUST,
    trustmarks: TrustMarkReader,
    originals: Path | None = None,
    tracer: CopyTracer | None = None,
) -> AsyncIterator[ImageMarks]:
    """Check the C2PA manifest and the watermark of each registered image in `records`, and yield the findings.

    The files come from `folder` or from the node; images that neither has are skipped. `originals` is a
    folder with the same files from before marking. `trust` lists the trusted certificate authorities.

    Each image is also saved as a JPEG without metadata, to test whether it can still be traced. If `tracer`
    is given, that object searches for the JPEG and must find its registration. Otherwise the JPEG is
    uploaded, and the node must find the image's manifest.
    """
    own = {} if folder is None else await in_thread(_files, folder, records, is_public=header.public)
    earlier = (
        {}
        if originals is None
        else await in_thread(_originals, originals, [name for name, _ in own.values()])
    )
    for record in records:
        name, data = own.get(record.pixel_hash, ("", None))
        if data is None and header.public:
            data = await client.image_object(record.file_hash)
            data = data if data is not None and sha256(data) == record.file_hash else None
        if data is None:
            continue
        found, labels = await in_thread(_read_manifests, data, trust, earlier.get(name))
        has_watermark, copy = await in_thread(_read_pixels, data, record, header, trustmarks)
        if tracer is not None:
            is_recovered = await tracer.leads_to(copy, record)
        else:
            is_recovered = found.manifest is not None and await _has_manifest(client, copy, labels)
        yield replace(found, has_watermark=has_watermark, is_recovered=is_recovered)


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyTracer:
    """Checks that an edited copy of an image still leads to its registration in a batch, as in `facechain detect`."""

    client: NodeApi
    batch: bytes
    has_perceptual_hashes: bool
    trusted: bytes | None
    trust_store: TrustStore | None
    trustmarks: TrustMarkReader

    async def leads_to(self, copy: bytes, record: Record) -> bool:
        """Return whether a search for the edited image `copy` finds `record`, the registration of its original."""
        from facechain.media.verdict.examine_image import examine_image

        registry = (RemoteRegistry if self.has_perceptual_hashes else _WatermarkRegistry)(
            client=self.client,
            image=await in_thread(examine_image, copy, "copy"),
            network_id=self.trusted,
            trust_store=self.trust_store,
            trustmarks=self.trustmarks,
        )
        provenances = (claim.provenance for claim in (await look_up(registry)).judgement.claims)
        return any(
            provenance is not None and (provenance.batch, provenance.record) == (self.batch, record)
            for provenance in provenances
        )


class _WatermarkRegistry(RemoteRegistry):
    """Looks an image up on a node by its exact hashes and its watermark only, never by visual similarity.

    This keeps the perceptual hashes of private images from being sent to the node.
    """

    async def search_visually(self) -> VisualSearch:
        return VisualSearch()


def _read_manifests(
    data: bytes, trust: TrustLists, expected: Collection[str] | None
) -> tuple[ImageMarks, Collection[str]]:
    """Check a file's C2PA manifests, and return the findings and the manifests' ids ("labels").

    `expected` holds the ids of the manifests that the file had before it was marked as AI-generated, which
    must all still be there. It is None if they are unknown.
    """
    from facechain.media.marks.facts.unverified_manifest import read_signer_chain
    from facechain.media.marks.mark_summary import read_marks

    from .trial_setup_check import is_self_made

    try:
        manifest = (read_marks(data, trust=trust) or {}).get("manifest")
    except MarkError:
        manifest = None
    manifests = manifests_in(data)
    chain = read_signer_chain(next(reversed(manifests.values()))) if manifests else ()
    found = ImageMarks(
        manifest=manifest,
        has_watermark=False,
        is_recovered=False,
        has_self_made_signer=bool(chain) and is_self_made(chain[0]),
        has_earlier_marks=len(manifests or ()) > 1,
        has_lost_marks=has_lost_marks(manifests, manifest["problems"] if manifest else (), expected or ()),
        has_original=expected is not None,
    )
    return found, manifests or ()


def _read_pixels(
    data: bytes, record: Record, header: BatchHeader, trustmarks: TrustMarkReader
) -> tuple[bool, bytes]:
    """Check an image's watermark, and make a JPEG copy of the image without metadata.

    Return whether the watermark identifies the image's own registration (`record`), and the JPEG's bytes. The
    caller uses the JPEG to test whether such a copy can still be traced.
    """
    from PIL import Image

    from facechain.media.marks.source_images import read_newest_watermark
    from facechain.media.watermark.reading import read_in_file
    from facechain.media.watermark.registration_code import split_code

    pixels = decode_image(data)
    copy = io.BytesIO()
    Image.frombytes("RGB", (pixels.width, pixels.height), pixels.rgb).save(copy, "JPEG", quality=COPY_QUALITY)
    watermark = read_newest_watermark(data, pixels)
    code = read_in_file(data, pixels, trustmarks.read) if watermark is None else watermark.code
    start, number = (b"", -1) if code is None else split_code(code)
    return number == record.generator_index and header.seed_commitment.startswith(start), copy.getvalue()


async def _has_manifest(client: NodeApi, copy: bytes, labels: Collection[str]) -> bool:
    try:
        return any(label in labels for label in await client.manifests_of(copy))
    except ClientError:
        return False


def _originals(folder: Path, names: Sequence[str]) -> dict[str, frozenset[str]]:
    found = _manifests_of_originals(folder, names)
    if names and not found:
        raise UsageError(
            f"{folder} does not contain the original of any of the images that were examined",
            advice=f"each original must have the same name as its marked file, such as {names[0]}",
        )
    return found


def _files(folder: Path, records: Sequence[Record], *, is_public: bool) -> dict[bytes, tuple[str, bytes]]:
    """Find the files of registered images in a folder or archive. Return {pixel hash: (file name, bytes)}.

    Files are matched with `records` by their file hash. In a private batch, that hash may belong to an
    encrypted copy, so the files are also matched by their pixel hash. If several files have the same pixels,
    the registered file or one with a C2PA manifest is preferred.
    """
    from facechain.media.pixels.pixel_hashing import ImageRejected, pixel_hash

    by_file = {record.file_hash: record.pixel_hash for record in records}
    pending = set(by_file.values())
    found: dict[bytes, tuple[str, bytes]] = {}
    with open_source(folder) as source:
        for name in source.names:
            data = source.read(name)
            digest = registered = by_file.get(sha256(data))
            try:
                digest = digest if digest or is_public else pixel_hash(decode_image(data))
            except ImageRejected:
                continue
            if digest in pending:
                found[digest] = name, data
                if registered or find_store(data):
                    pending.remove(digest)
            if not pending:
                break
    return found


def manifests_in(data: bytes) -> dict[str, bytes] | None:
    """Return a file's C2PA manifests by their ids ("labels"), the newest last. Return None if they are damaged."""
    store = find_store(data)
    try:
        return {} if store is None else split_store(store)
    except DecodeError:
        return None


def has_lost_marks(
    manifests: dict[str, bytes] | None, problems: Iterable[str], expected: Collection[str]
) -> bool:
    """Return whether a C2PA manifest that an image had before it was marked is now missing or altered.

    `manifests` are the marked file's manifests by label, or None if they are damaged. `problems` are the C2PA
    validation errors of that file. `expected` has the labels of the manifests in the unmarked original.
    """
    if manifests is None:
        return True
    try:
        named = {
            ingredient["active_manifest"]
            for manifest in manifests.values()
            for ingredient in maps_in(read_unchecked(manifest)[0], "ingredients")
        }
    except DecodeError:
        return True
    is_missing = not {*named, *expected} <= {None, *manifests}
    return is_missing or any(code.startswith("ingredient.") for code in problems)


def _manifests_of_originals(folder: Path, names: Collection[str]) -> dict[str, frozenset[str]]:
    """Return the ids ("labels") of the C2PA manifests that images had before they were marked as AI-generated.

    `names` are the names of the marked files, and become the keys of the result. `folder` holds the unmarked
    originals. An original has the same name as its marked file, or differs only in its extension.
    """
    found = {}
    with open_source(folder) as source:
        known = set(source.names)
        by_stem = {PurePosixPath(name).with_suffix(""): name for name in source.names}
        for name in names:
            original = name if name in known else by_stem.get(PurePosixPath(name).with_suffix(""))
            if original is not None:
                found[name] = frozenset(manifests_in(source.read(original)) or ())
    return found
