"""Checks a stopped node's image files against their hashes, for `facechain db verify`.

It takes damaged files out of the image store, as a running node does, so that the next start replaces them.
"""

from contextlib import suppress
from pathlib import Path

from facechain.consensus.base.exit_codes import CodedError, ExitCode
from facechain.media.files.image_finder import join_names
from facechain.node.image_store.storage.attached_files import FOLDER as ATTACHED_FOLDER
from facechain.node.image_store.storage.attached_files import has_hash
from facechain.node.image_store.storage.combined_store import FETCHED
from facechain.node.image_store.storage.damaged_uploads import DamagedUploads
from facechain.node.image_store.storage.hashed_files import NAME_CHARACTERS, HashedFiles, read_checked
from facechain.node.maintenance.backups.non_store_files import image_store_of
from facechain.node.repair_advice import LOST_FILES
from facechain.system.data_dir import DataDir

from .progress import Progress, with_progress
from .verify_report import Level, VerifyReport


class ImageDamage(CodedError):
    """Image files no longer have the hashes under which they are stored."""

    code = "image-damage"
    exit_code = ExitCode.FAILED


def check_images(layout: DataDir, report: VerifyReport, progress: Progress) -> None:
    """Check all uploaded and fetched files, and add the result to `report`. Raises ImageDamage."""
    if report.level < Level.BODIES:
        report.not_checked.append(f"the image files, which level {int(Level.BODIES)} checks")
        return
    uploads, cache = HashedFiles(layout.objects), HashedFiles(layout.objects / FETCHED)
    aside = DamagedUploads(layout.objects)
    bad_uploads = _find_damaged(uploads, "uploaded images", report, progress)
    bad_copies = _find_damaged(cache, "fetched images", report, progress)
    if damaged := [digest.hex() for digest in (*bad_uploads, *bad_copies)]:
        moved, advice = "", "check the disk and its permissions, because the files could not be set aside"
        with suppress(OSError):
            for digest in bad_uploads:
                aside.add(digest, Path(uploads.path(digest)))
            for digest in bad_copies:
                Path(cache.path(digest)).unlink()
            moved = f"; damaged uploads are now in {aside.folder}" if bad_uploads else ""
            advice = LOST_FILES
        raise ImageDamage(
            f"the chain is intact, but damage was found in {len(damaged):,} of the image files: {join_names(damaged)}{moved}",
            advice=advice,
        )
    _check_attached(layout.objects / ATTACHED_FOLDER, report, progress)
    aside.load()
    if waiting := sorted(digest.hex() for digest in aside.digests if digest not in uploads):
        report.not_checked.append(f"damaged uploads set aside in {aside.folder}: {join_names(waiting)}")
    if bucket := image_store_of(layout):
        report.not_checked.append(f"the uploaded images in {bucket}, which the node checks as it reads them")


def _check_attached(folder: Path, report: VerifyReport, progress: Progress) -> None:
    """Check labels, file lists and attachments. A damaged file stays in place until its author's upload replaces it."""
    paths = list(folder.glob("*/" + "[0-9a-f]" * NAME_CHARACTERS))
    checked = with_progress(paths, progress, "attached files", len(paths))
    damaged = sorted({path.parent.name for path in checked if not has_hash(path, bytes.fromhex(path.name))})
    if damaged:
        raise ImageDamage(
            f"the chain is intact, but attachments or published labels of these batches are damaged: "
            f"{join_names(damaged)}",
            advice=LOST_FILES,
        )
    if paths:
        report.note(
            Level.BODIES, "published labels: hash", len(paths), sum(path.stat().st_size for path in paths)
        )


def _find_damaged(files: HashedFiles, what: str, report: VerifyReport, progress: Progress) -> list[bytes]:
    digests, damaged, size_bytes = list(files.digests()), [], 0
    for digest in with_progress(digests, progress, what, len(digests)):
        data = read_checked(files.path(digest), digest)
        if data is None:
            damaged.append(digest)
        else:
            size_bytes += len(data)
    if digests:
        report.note(Level.BODIES, f"{what}: hash", len(digests), size_bytes)
    return damaged
