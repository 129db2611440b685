"""Report what a trained generator reveals about its training faces.

The report covers the differential privacy guarantee, the results of attacks, and the release filter, which
rejects generated images that resemble a training face. Its summary statistics become a `privacy` record of the run.
They are computed from the training faces with no noise added, so a differential privacy guarantee does not cover
them, and a private run keeps them for its operator (docs/training-privacy.md).
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
import torch

from facechain.consensus.audit.privacy_claims import (
    COMPARISON,
    DRAWS,
    NOT_COVERED,
    UNNAMED,
    UNRELIABLE,
    epsilon_warning,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.device import Device
from facechain.gan.base.errors import FilterError, MissingPackageError, PrivacyError
from facechain.gan.base.provenance_records import (
    find_label,
    make_details,
    make_record,
    read_stages,
    training_record,
    write_stages,
)
from facechain.gan.measuring.portraits.labels import LABELS_FILE, read_labels
from facechain.gan.models.checkpoints import (
    GENERATOR_FILE,
    LoadedGenerator,
    load_generator,
    load_state,
    newest_state,
    state_tensors,
)
from facechain.gan.models.config import Family
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator, run_folder
from facechain.gan.models.generators.measurements import (
    check_not_replaced,
    open_measurement_folder,
    with_measurements,
)
from facechain.gan.models.networks import make_discriminator
from facechain.gan.producing.duplicates import unique_images
from facechain.gan.producing.filtering.release_filter import (
    DEFAULT_FALSE_MATCH_RATE,
    ReferenceFilter,
    framing_facts,
    unnamed_caveat,
)
from facechain.gan.producing.options import DUPLICATE_RMS_LEVELS
from facechain.gan.real_faces.data_record import RECORD_FILE, read_data_facts
from facechain.gan.real_faces.dataset_comparison import describe_split_fault
from facechain.gan.real_faces.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.real_faces.framing_check import framing_difference
from facechain.gan.training.dp.person_guarantee import PEOPLE, PersonGuarantee, person_guarantee
from facechain.gan.training.train_generator import DATASET_FILE
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.model_privacy import attacks_outcome
from facechain.media.dataset.stage_records import StageRecord
from facechain.system.files.locks import take_turn
from facechain.system.install_advice import install_advice

from .attack_metrics import (
    FALSE_POSITIVE_RATES,
    Attack,
    copier_auc,
    gaussian_true_positive_rate,
    max_true_positive_rate,
)
from .face_verification import verify_faces
from .membership_attacks import AttackCalibration, calibrate, choose_people, run_attacks
from .neighbours import NEARER, Neighbours, find_neighbours, write_sheet

REPORT_SEED = hashlib.sha256(b"facechain/privacy-report").digest()
LABEL = StageType.PRIVACY.label
NO_GUARANTEE = "no differential privacy"
UNTESTED_PEOPLE = (
    "held-out images may show training people, and whole people are not tested where names are missing"
)
DEFAULT_GENERATED = 2_000
DEFAULT_PROBES = 3_000
PLANTED = 200
"""Number of training faces used to test the release filter, which should reject images that resemble them.

Each face is tested twice: unchanged and mirrored.
"""

STATED = ("dp_epsilon", "dp_delta", "dp_unit", DRAWS, NOT_COVERED, PEOPLE)
"""The details of the privacy guarantee that are copied from a run's training record into its privacy report.

Only these few are copied, because a provenance record on the chain has limited room.
"""

Step = Callable[[str], object]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportOptions:
    """The sample sizes and settings of a privacy report."""

    generated: int = DEFAULT_GENERATED
    probes: int = DEFAULT_PROBES
    """Number of training images, and also of held-out images, that membership inference attacks try to tell apart."""
    false_match_rate: float = DEFAULT_FALSE_MATCH_RATE
    verifier: bool = True
    """Whether to run face recognition on generated faces. This needs an embedding of every training face."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivacyReport:
    """The results of a privacy report.

    They are all aggregate statistics, except for the image that `sheet` points to, which shows real faces.
    """

    guarantee: Mapping[str, str]
    attacks: tuple[Attack, ...]
    measured: Mapping[str, object]
    """Statistics on the generated faces, by name.

    They cover the distance to the nearest training faces, the filter that rejects lookalikes of training
    faces, matches found by face recognition, and duplicates.
    """
    missing: tuple[str, ...]
    """One line for each measurement that was skipped, with the reason."""
    sheet: Path
    stage: Path
    person: PersonGuarantee = field(default_factory=PersonGuarantee)
    """The privacy loss ε of a whole person, who may be in several images, with any warnings about it."""
    tests_copying: bool = True
    """Whether the generated faces vary enough for the figure "nearer to training" to mean something."""
    framing_warning: str | None = None
    """Why the report could not have found a copy, if the generator frames its faces unlike the training data."""

    @property
    def warnings(self) -> list[str]:
        return [*self.person.warnings, *filter(None, [self.framing_warning])]

    @property
    def statement(self) -> str:
        """A one-line description of the differential privacy guarantee, or of its absence."""
        if not self.guarantee:
            return NO_GUARANTEE
        details = self.guarantee
        stated = f"ε = {details['dp_epsilon']}, δ = {details['dp_delta']} per {details['dp_unit']}"
        warning = epsilon_warning(details)
        return stated if warning is None else f"{stated}, but {warning}; train it again"

    @property
    def outcome(self) -> str:
        """Which attacks succeed, in the words of an audit."""
        return attacks_outcome(
            dict(make_details(_attack_facts(self.attacks) | framing_facts(self.framing_warning)))
        )

    @property
    def copier_auc(self) -> float:
        """The AUC that the attacks on generated images would reach if the generator only copied training faces."""
        generated, training = (
            int(str(self.measured[key])) for key in ("generated_images", "nearer_compared_faces")
        )
        return copier_auc(generated=generated, training=training)

    @property
    def bounds(self) -> Mapping[float, float]:
        """Upper bounds on how well any attack can tell whether a face was in the training data.

        They follow from the run's differential privacy guarantee, if it has one. Each false positive rate is
        mapped to the highest possible true positive rate.
        """
        return _bounds(self.guarantee)

    def to_json(self) -> dict[str, object]:
        return {
            "statement": self.statement,
            "guarantee": dict(self.guarantee),
            "warning": epsilon_warning(self.guarantee),
            **self.person.facts,
            "warnings": self.warnings,
            "bounds": [{"fpr": rate, "tpr_at_most": tpr} for rate, tpr in self.bounds.items()],
            "attacks": [attack.to_json() for attack in self.attacks],
            "leaks": sorted({attack.name for attack in self.attacks if attack.succeeds}),
            "outcome": self.outcome,
            "tests_copying": self.tests_copying,
            "copier_auc": round(self.copier_auc, 4),
            "measured": dict(self.measured),
            "missing": list(self.missing),
            "sheet": str(self.sheet),
            "stage": str(self.stage),
        }


def data_of_run(folder: Path) -> dict[str, str]:
    """Describe the data set of the training run in `folder`, which may also be the folder of one of its checkpoints.

    The result has at least the keys `digest`, `heldout_share` and `resolution`.

    Raises:
        PrivacyError: the folder has neither a `dataset.json` nor a provenance record for its data set.
    """
    folder = _run_of(folder)
    known = read_data_facts(folder)
    if known is not None:
        if "digest" not in known:
            raise PrivacyError(
                f"{folder / RECORD_FILE}, which identifies the run's training data, is missing or unreadable",
                advice="run `facechain train --resume` on that folder to create that file again",
            )
        return {key: str(value) for key, value in known.items()}
    for record in read_stages(folder / STAGE_FILE):
        if record.stage_type is StageType.DATASET:
            return {**dict(record.details), "digest": record.artifact.hex()}
    raise PrivacyError(
        f"{folder} does not record what its generator was trained on: it has neither {DATASET_FILE} nor a "
        f"dataset record in {STAGE_FILE}"
    )


def report_on(
    folder: Path, faces: FaceSet, *, device: Device, options: ReportOptions, on_step: Step = lambda _: None
) -> PrivacyReport:
    """Measure what the generator in `folder`, a run or one of its checkpoints, reveals about its training faces.

    The measurements include membership inference attacks, which try to tell whether a face was trained on.

    Raises:
        PrivacyError: `faces` is not the generator's data set, or has too few people for the attacks. Also if the
            folder's `stage.json` describes another generator.
    """
    about, run = data_of_run(folder), _run_of(folder)
    loaded = load_generator(folder / GENERATOR_FILE)
    named = faces.named_by(loaded.config.people)
    if is_portraits := loaded.config.generator.family is Family.PORTRAIT:
        named = _chosen_portraits(run, about, named)
    _check_data(run, about, named)
    before = _records_of(folder)
    share = float(about["heldout_share"])
    training, held_out = split_by_identity(named, holdout_share=share)
    discriminator, missing = _discriminator(run, loaded)
    on_step("generate")
    renderer = Renderer(
        open_any_generator(folder)[0] if is_portraits else loaded, seed=REPORT_SEED, device=device
    )
    generated = np.stack([pixels for _, pixels in renderer.render(range(options.generated))])
    calibration, uncalibrated = _calibration(held_out, share, options.probes)
    on_step("attacks")
    attacks = run_attacks(
        members=choose_people(training, images=options.probes),
        non_members=choose_people(held_out, images=options.probes),
        generated=generated,
        calibration=calibration,
        discriminator=discriminator,
        device=device,
    )
    on_step("nearest training faces")
    neighbours = find_neighbours(generated, training, held_out)
    sheet = write_sheet(folder, generated, training, neighbours)
    on_step("release filter")
    filtered, more = _filter_facts(training, held_out, generated, options.false_match_rate)
    verified, unverified = _verifier_facts(training, held_out, generated, options, on_step)
    measured: dict[str, object] = {
        "generated_images": options.generated,
        **neighbours.facts(),
        **filtered,
        **verified,
        "duplicates": int((~unique_images(generated)).sum()),
        "duplicate_rms_levels": DUPLICATE_RMS_LEVELS,
        **unnamed_caveat(training, held_out, UNTESTED_PEOPLE),
    }
    guarantee = _guarantee(before)
    framing_warning = _framing_warning(training, generated)
    record = _record(before, attacks, _published(measured, neighbours, framing_warning), guarantee)
    with take_turn(folder):  # an evaluation may have added its record meanwhile
        check_not_replaced(loaded)
        kept = [stage for stage in _records_of(folder) if stage.label != LABEL]
        stage_file = write_stages(open_measurement_folder(folder, loaded), [*kept, record])
    return PrivacyReport(
        guarantee=guarantee,
        attacks=attacks,
        measured=measured,
        missing=(*uncalibrated, *missing, *more, *unverified),
        sheet=sheet,
        stage=stage_file,
        person=person_guarantee(guarantee, faces, training),
        tests_copying=neighbours.is_conclusive and framing_warning is None,
        framing_warning=framing_warning,
    )


def _framing_warning(training: FaceSet, generated: Pixels) -> str | None:
    difference = framing_difference([training.images], generated, is_training_data=True)
    return difference and (
        f"the comparison is unreliable, and this report may miss copies of training faces: {difference}. Crop the "
        "photographs with `facechain crop PHOTOS --out FACES`, and train on the result"
    )


def _published(
    measured: Mapping[str, object], neighbours: Neighbours, framing_warning: str | None
) -> dict[str, object]:
    """Return the measurements for the record on the chain, with a caveat in place of a number that would mislead."""
    facts = {**measured, **neighbours.caveats()}
    if framing_warning is not None:
        del facts["nearer_compared_faces"]  # it explains only the number, and a record has limited room
        facts |= {NEARER: "inconclusive: the faces are framed differently", **framing_facts(framing_warning)}
    return facts


def _run_of(folder: Path) -> Path:
    """Return the folder of the training run, given that folder or the folder of one of its checkpoints."""
    run = run_folder(folder / GENERATOR_FILE)
    return run if run == folder.resolve().parent.parent else folder


def _records_of(folder: Path) -> tuple[StageRecord, ...]:
    """Return the provenance records of the generator in `folder`.

    Raises `PrivacyError` if the folder's `stage.json` describes a different generator, because saving the
    records would overwrite it.
    """
    generator, stages = open_any_generator(folder)
    trained = training_record(read_stages(folder / STAGE_FILE))
    if trained is not None and trained.artifact != generator.digest:
        raise PrivacyError(
            f"{folder / STAGE_FILE} describes a different generator from {generator.path}",
            advice=f"to measure a checkpoint, specify its folder in {_run_of(folder) / 'checkpoints'}",
        )
    return with_measurements(generator, stages)


def _chosen_portraits(folder: Path, about: Mapping[str, str], faces: FaceSet) -> FaceSet:
    """Return the photographs that a portrait run chose, so that members and non-members are equally good ones."""
    if faces.digest != about["digest"]:
        return faces  # `_check_data` refuses them
    labels = read_labels(folder)
    if labels is None:
        raise PrivacyError(
            f"{folder} does not record which photographs it was trained on: {LABELS_FILE} is missing",
            advice="run `facechain train --resume` on that folder to create that file again",
        )
    return labels.portraits(faces)


def _check_data(folder: Path, about: Mapping[str, str], faces: FaceSet) -> None:
    """Raise `PrivacyError` unless `faces` is the run's data set, and the run really left out its held-out faces.

    A run that records no file counts may have split its data set wrongly. Attacks on such a run would give misleading results.
    """
    if (fault := describe_split_fault(about, faces)) is not None:
        guarantee = _guarantee(read_stages(folder / STAGE_FILE))
        epsilon = f", and its ε of {guarantee['dp_epsilon']} is too low" if guarantee else ""
        raise PrivacyError(
            f"{fault}{epsilon}",
            advice="train it again with this release, into a new folder",
        )
    if faces.digest != about["digest"]:
        raise PrivacyError(
            f"{faces.source} is not the data this generator was trained on: its digest is {faces.digest}, "
            f"not {about['digest']}"
        )


def _calibration(
    held_out: FaceSet, share: float, images: int
) -> tuple[AttackCalibration | None, tuple[str, ...]]:
    try:
        return calibrate(held_out, heldout_share=share, images=images), ()
    except PrivacyError as error:
        return None, (f"calibrated attack: {error}",)


def _discriminator(folder: Path, loaded: LoadedGenerator) -> tuple[torch.nn.Module | None, tuple[str, ...]]:
    """Load the discriminator that was trained with this generator. If there is none, return None and the reason."""
    if loaded.config.matching_side or loaded.images_seen <= loaded.config.discriminator_lead_images:
        return None, ("discriminator: the generator has not learned anything from it",)
    newest = newest_state(folder)
    if newest is None:
        return None, ("discriminator: no training state in the run folder",)
    state = load_state(newest)
    if int(str(state["step"])) * loaded.config.batch != loaded.images_seen:
        return None, ("discriminator: the training state and the generator are from different steps",)
    module = make_discriminator(loaded.config.discriminator)
    module.load_state_dict(state_tensors(state, "discriminator"))
    return module, ()


def _filter_facts(
    training: FaceSet, held_out: FaceSet, generated: Pixels, rate: float
) -> tuple[dict[str, object], tuple[str, ...]]:
    try:
        release = ReferenceFilter(training, held_out, false_match_rate=rate)
    except FilterError as error:
        return {}, (f"release filter: {error}",)
    release.add_moved_copies([training.images])
    release.add_inner_faces([training])
    planted = training.images[np.linspace(0, len(training) - 1, PLANTED).round().astype(np.int64)]
    planted = np.concatenate([planted, planted[:, :, ::-1]])
    left_out = {UNNAMED, *release.coverage.facts()}
    facts = {f"filter_{key}": value for key, value in release.facts().items() if key not in left_out}
    return {
        **facts,
        "filter": release.name,
        "filter_generated_rejected": int((~release.check(generated).accepted).sum()),
        "filter_planted": len(planted),
        "filter_planted_rejected": int((~release.check(planted).accepted).sum()),
    }, ()


def _verifier_facts(
    training: FaceSet, held_out: FaceSet, generated: Pixels, options: ReportOptions, on_step: Step
) -> tuple[dict[str, object], tuple[str, ...]]:
    if not options.verifier:
        return {}, ()
    on_step("face verifier")
    try:
        rates = verify_faces(generated, training, held_out, false_match_rate=options.false_match_rate)
    except MissingPackageError:
        return {}, (
            f"face verifier: its weights are not installed; {install_advice('face', for_others=True)}",
        )
    except FilterError as error:
        return {}, (f"face verifier: {error}",)
    return rates.facts(), ()


def _guarantee(stages: tuple[StageRecord, ...]) -> dict[str, str]:
    """Return a run's differential privacy parameters, such as `dp_epsilon`, from its provenance records.

    The result is empty if the run was not differentially private.
    """
    details: dict[str, str] = {}
    for record in stages:
        if record.stage_type is StageType.TRAINING:
            details = {key: value for key, value in record.details if key.startswith("dp_")}
    return details


def _bounds(guarantee: Mapping[str, str]) -> dict[float, float]:
    if not guarantee or epsilon_warning(guarantee):
        return {}
    if "dp_sensitivity" in guarantee:  # an adaptation, which adds its noise once
        noise = float(guarantee["dp_noise_multiplier"])
        return {
            rate: gaussian_true_positive_rate(rate, noise_multiplier=noise) for rate in FALSE_POSITIVE_RATES
        }
    epsilon, delta = float(guarantee["dp_epsilon"]), float(guarantee["dp_delta"])
    return {rate: max_true_positive_rate(rate, epsilon=epsilon, delta=delta) for rate in FALSE_POSITIVE_RATES}


def _record(
    stages: tuple[StageRecord, ...],
    attacks: tuple[Attack, ...],
    measured: Mapping[str, object],
    guarantee: Mapping[str, str],
) -> StageRecord:
    facts = {**measured, **{key: value for key, value in guarantee.items() if key in STATED}}
    facts |= {f"dp_tpr_at_most_at_fpr_{rate:g}": round(tpr, 5) for rate, tpr in _bounds(guarantee).items()}
    if guarantee:
        facts["figures"] = "measured on training faces without noise: outside of the guarantee"
    facts |= _attack_facts(attacks)
    name = f"differential privacy, ε = {guarantee['dp_epsilon']}" if guarantee else NO_GUARANTEE
    if COMPARISON in facts:  # cards show the name, but not that detail
        name += f" ({UNRELIABLE} comparison of faces)"
    return make_record(StageType.PRIVACY, name, facts, source=find_label(stages, StageType.TRAINING))


def _attack_facts(attacks: tuple[Attack, ...]) -> dict[str, object]:
    facts: dict[str, object] = {}
    for attack in attacks:
        key = f"mia_{attack.unit}_{attack.name.split()[0]}"
        facts |= {
            f"{key}_auc": attack.auc,
            f"{key}_auc_interval": f"{attack.low} to {attack.high}",
            f"{key}_compared": f"{attack.members} members, {attack.non_members} others",
        }
        for point in attack.points:
            tpr = point.note if point.true_positive_rate is None else f"{point.true_positive_rate:g}"
            facts[f"{key}_tpr_at_fpr_{point.false_positive_rate:g}"] = tpr
    return facts
