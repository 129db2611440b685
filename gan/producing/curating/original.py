"""Reads the batch from which images are selected: from the records of a produced folder, or a fetched one's proof."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from graphlib import TopologicalSorter
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.audit.batch_evidence import MAX_BATCH_PROOF_BYTES, BatchEvidence, verify_batch
from facechain.consensus.audit.batch_versions import NUMBER_DETAIL, REPLACES_DETAIL
from facechain.consensus.audit.extract_provenance import MEASUREMENTS
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.image_records import Record, Records
from facechain.consensus.statement import ABSENT
from facechain.gan.base.errors import BatchFolderError
from facechain.gan.models.generators.generation import image_name
from facechain.gan.producing.folder import BatchFacts, read_records
from facechain.media.dataset import layout
from facechain.media.dataset.batch_file import FORMAT, read_batch_file
from facechain.media.dataset.folder_damage import REPAIR_ADVICE, UNREADABLE, has_short_description
from facechain.media.dataset.registration_file import FolderRegistration, read_registration
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.file_origin import ORIGIN_FIELD, RANDOM_SEED_FIELD, REAL_FACES
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.media.files.listed_paths import OWN_LIST
from facechain.system.command_lines import join_words
from facechain.system.files.bounded_read import read_file

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.consensus.audit.extract_provenance import StageFact


@dataclass(frozen=True, slots=True, kw_only=True)
class Original:
    """A batch as its records describe it, whether or not its images are still there."""

    path: Path
    records: Sequence[Record]
    width: int
    height: int
    facts: BatchFacts
    known_stages: Sequence[StageRecord]
    """The stages of `facts`, and those that they name only by id, if the folder has them."""
    perceptual: bytes = b""
    """The images' perceptual hashes. A private or fetched folder has none."""
    removed: frozenset[int] = frozenset()
    """The generator indices of the images that were withdrawn or erased."""
    author: bytes | None = None
    """The key that a fetched folder's proof shows. None for a produced folder."""
    registration: FolderRegistration | None = None

    @property
    def details(self) -> dict[str, str]:
        """The details of the clustering stage, without those that tie a registered batch to its own predecessor."""
        own = (stage.details for stage in self.facts.stages if stage.label == self.facts.clustering)
        omitted = () if self.registration is None else (REPLACES_DETAIL, NUMBER_DETAIL)
        return {name: value for name, value in next(own, ()) if name not in omitted}


def open_original(path: Path) -> Original:
    """Read a batch folder. Raises BatchFolderError if it is none, is damaged, or has a form that cannot be selected from."""
    if (path / OWN_LIST).is_file():
        raise _not_a_batch(f"{path} was published with its own layout", path, "--publish-folder")
    if (found := layout.batch_at(path)) is None:
        is_inside = layout.batch_at(path.absolute().parent) is not None
        raise BatchFolderError(
            f"{path} is not a batch folder",
            advice="name the folder above it"
            if is_inside
            else "name a folder that `produce` or `fetch` wrote",
        )
    if has_short_description(path):
        raise BatchFolderError(f"{path} has empty or truncated records", advice=REPAIR_ADVICE)
    try:
        original = _produced(path) if found.is_produced else _fetched(path)
    except (*UNREADABLE, ConsensusError) as error:
        advice = "restore the folder from a copy" if found.is_produced else "fetch the batch again"
        raise BatchFolderError(f"cannot read the records of {path}: {error}", advice=advice) from error
    return replace(original, registration=read_registration(path))


def _produced(path: Path) -> Original:
    batch = read_batch_file(path / layout.BATCH_FILE)
    content, stages = batch.content, tuple(map(StageRecord.from_json, batch.stages))
    if content["format"] != FORMAT:
        raise ValueError(f"{layout.BATCH_FILE} has the unknown format {content['format']!s:.80}")
    records, hashes = list(read_records(path)), path / layout.PERCEPTUAL_FILE
    perceptual = hashes.read_bytes() if hashes.is_file() else b""
    if len(records) != content["count"] or len(perceptual) not in {0, len(records) * HASH_BYTES}:
        raise ValueError(f"they do not have the number of images that {layout.BATCH_FILE} states")
    facts = BatchFacts(
        public=batch.is_public,
        seed=bytes.fromhex(content["seed"]) if content["seed"] else None,
        stages=stages,
        store=content.get("store"),
        is_seed_random=content.get(RANDOM_SEED_FIELD),
        has_real_faces=content.get(ORIGIN_FIELD) == REAL_FACES,
        verdict=GeneratorVerdict.of(content[VERDICT_FIELD], stages) if VERDICT_FIELD in content else None,
        **{name: content[name] for name in ("micro_batch", "model", "clustering", "filter")},
    )
    return Original(
        path=path,
        records=records,
        width=content["width"],
        height=content["height"],
        facts=facts,
        known_stages=stages,
        perceptual=perceptual,
    )


def _fetched(path: Path) -> Original:
    evidence = BatchEvidence.decode(read_file(str(path / layout.PROOF_FILE), MAX_BATCH_PROOF_BYTES))
    batch = verify_batch(evidence, TrustAnchors())
    provenance, header = batch.provenance, batch.provenance.header
    records = list(Records(b"".join(part.records.packed for part in batch.parts)))
    if not _is_uniform(path, batch, records):
        reason = f"{path} does not consist of wholly generated PNG files of one size and one generator"
        raise _not_a_batch(reason, path / layout.IMAGES)
    facts = [
        fact for fact in provenance.stages if not (fact.retractions and fact.stage.stage_type in MEASUREMENTS)
    ]
    own = _in_order([fact for fact in facts if fact.author in batch.authors or fact.id == header.clustering])
    labels = {fact.id: f"{fact.stage.stage_type.label}-{number}" for number, fact in enumerate(own)}

    def named(stage: bytes) -> str | None:
        return None if stage == ABSENT else labels.get(stage, stage.hex())

    def record_of(fact: StageFact) -> StageRecord:
        return StageRecord(
            label=labels.get(fact.id, "registered"),
            stage_type=fact.stage.stage_type,
            artifact=fact.stage.artifact,
            inputs=tuple(filter(None, map(named, fact.stage.inputs))),
            name=fact.stage.name,
            details=fact.stage.details,
        )

    gone = (
        image.record.generator_index
        for image in (
            batch.images() if batch.reasons or any(p.withdrawn | p.erased for p in batch.parts) else ()
        )
        if image.is_withdrawn or image.is_erased
    )
    return Original(
        path=path,
        records=records,
        width=header.width,
        height=header.height,
        facts=BatchFacts(
            public=header.public,
            seed=batch.parts[0].seed,
            micro_batch=header.micro_batch,
            stages=tuple(map(record_of, own)),
            model=named(header.model),
            clustering=named(header.clustering),
            filter=named(header.filter),
            store=None,
        ),
        known_stages=[record_of(fact) for fact in (*own, provenance.model) if fact is not None],
        removed=frozenset(gone),
        author=provenance.author,
    )


def _is_uniform(path: Path, batch: RegisteredBatch, records: Sequence[Record]) -> bool:
    """Return whether a fetched batch fits the format of a produced one."""
    headers = [part.provenance.header for part in batch.parts]
    kinds = {(each.width, each.height, each.model, each.seed_commitment) for each in headers}
    provenance, indices = batch.provenance, {record.generator_index for record in records}
    stems = {name.stem for name in (path / layout.IMAGES).iterdir() if name.suffix != ".png"}
    return (
        len(kinds) == 1
        and len(indices) == len(records)
        and not (provenance.is_composite or provenance.has_replaced_faces or provenance.has_covered_faces)
        and not (stems and any(image_name(index).removesuffix(".png") in stems for index in indices))
    )


def _in_order(stages: Sequence[StageFact]) -> list[StageFact]:
    """Sort stages so that each follows its inputs."""
    by_id = {fact.id: fact for fact in stages}
    order = TopologicalSorter({name: by_id[name].stage.inputs for name in sorted(by_id)}).static_order()
    return [by_id[name] for name in order if name in by_id]


def _not_a_batch(reason: str, images: Path, *options: str) -> BatchFolderError:
    command = join_words(["facechain", "submit", "--batch", str(images), *options, "--replaces", "LINK"])
    return BatchFolderError(
        reason, advice=Step("delete the images that you don't want, and run ", Command(command))
    )
