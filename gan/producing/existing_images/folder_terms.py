"""Finds the terms of use and the verdict that facechain recorded with images, so that a batch made from them keeps both."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import PurePosixPath

from facechain.consensus.audit.model_terms import CELEBA_TERMS
from facechain.gan.base.json_files import DOCUMENT_BYTES_MAX
from facechain.gan.base.provenance_records import StageRecord, recorded_terms
from facechain.gan.real_faces.csv_tables import read_text
from facechain.gan.real_faces.list_files import File
from facechain.media.dataset.batch_file import parse_batch_file
from facechain.media.dataset.layout import BATCH_FILE, REGISTRATION_FILE, STAGE_FILE
from facechain.media.dataset.registration_file import FILE_BYTES_MAX, parse_registration
from facechain.media.files.file_origin import has_guessable_seed
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.system.errors import ExplainedError
from facechain.system.files.file_names import ORIGIN_FILE


def terms_in(file: File) -> str | None:
    """Return the terms in a file that `produce`, `generate` or `fetch` wrote. Any other file gives None."""
    name = PurePosixPath(file.path).name
    with suppress(ExplainedError, KeyError, TypeError, ValueError, RecursionError):
        if name in {BATCH_FILE, STAGE_FILE}:
            stages = parse_batch_file(file.read(DOCUMENT_BYTES_MAX), file.path).stages
            return recorded_terms(tuple(map(StageRecord.from_json, stages)))
        if name == REGISTRATION_FILE:
            registration = parse_registration(read_text(file, FILE_BYTES_MAX), file.path)
            return None if registration is None else registration.terms
    return None


def verdict_in(file: File) -> GeneratorVerdict:
    """Return the verdict in a file that `produce`, `generate` or `mark` wrote. Any other has nothing against its images."""
    name = PurePosixPath(file.path).name
    with suppress(ExplainedError, KeyError, TypeError, ValueError, RecursionError):
        if name in {BATCH_FILE, STAGE_FILE}:
            return GeneratorVerdict.of_record(file.read(DOCUMENT_BYTES_MAX))
        if name == ORIGIN_FILE:
            return GeneratorVerdict(is_seed_guessable=has_guessable_seed(file.read(DOCUMENT_BYTES_MAX)))
    return GeneratorVerdict()


def combined_terms(found: Iterable[str | None]) -> str | None:
    """Join the distinct terms of a folder's parts, with the restriction of `celeba-32` first."""
    distinct = set(filter(None, found))
    longest = (
        terms for terms in distinct if not any(other.startswith(terms) for other in distinct - {terms})
    )
    ordered = sorted(longest, key=lambda terms: (not terms.startswith(CELEBA_TERMS), terms))
    return "; other images: ".join(ordered) or None
