"""The rules that say what must not be published, as pure functions from facts to refusals.

The answer does not depend on a terminal, and `--yes` does not change it. To add a rule, add a `Finding`, and report it
where it can be seen.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from typing import Final, Self

from facechain.consensus.audit.privacy_claims import UNRELIABLE_COMPARISON
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.files.image_finder import join_names
from facechain.media.option_advice import LEAVE_OUT, Options

from .known_images import Known


class Reach(Enum):
    """The submissions to which a rule applies."""

    ALL = auto()
    PRIVATE = auto()
    NOT_PRIVATE = auto()
    FILES = auto()
    """Those that make the files public."""


_MOVE: Final = "move those files out of the folder"
_NO_MODEL: Final = "make a new batch without the generator's file"
_WITHOUT_MODEL: Final[Options] = {"--publish-model": LEAVE_OUT}
_NEW_SEED: Final = "generate the images again from a random seed, in a new folder"
_REMAKE: Final = ", so anyone with the generator could make these private images"


# fmt: off
class Finding(StrEnum):
    """Something private in a file or a batch, with its rule: where it is refused, and the template of that refusal."""

    reach: Reach | None
    template: Refusal

    def __new__(cls, name: str, reach: Reach | None = None, template: Refusal | None = None) -> Self:
        finding = str.__new__(cls, name)
        finding._value_, finding.reach, finding.template = name, reach, template or Refusal()
        return finding

    PHOTOGRAPH = auto()
    """A file that says that a camera took it. That has no rule, because the author is asked about it."""
    SHEET = auto(), Reach.ALL, Refusal(None, "these are sheets of real faces: {names}", _MOVE)
    CROPS = auto(), Reach.ALL, Refusal(
        Disclosure.CROPS, "{names} came from `facechain crop`, so those images show real people",
        "leave out the images of real people")
    REAL_FACES = auto(), Reach.ALL, Refusal(
        Disclosure.CROPS,
        "these images show real people, as facechain knows from cropping, anonymising, training or a comparison: "
        "{names}", "leave out the images of real people. If a file is synthetic, name it to `facechain forget`")
    UNCHECKED = auto(), Reach.ALL, Refusal(
        Disclosure.CROPS, "{names} is gone, and its images were never checked for real faces",
        "restore it, or submit the images from where they are now")
    PROMPTS = "prompts or workflows", Reach.FILES, Refusal(
        Disclosure.PROMPTS, "the files' metadata has {what} ({names})",
        "remove them from copies of the files, and submit those", "--unpublished")
    METADATA = auto(), Reach.FILES, Refusal(
        Disclosure.METADATA, "the files' metadata has {what} ({names})",
        "remove that metadata from copies of the files, and submit those", "--unpublished")
    """The rule for whatever is reported by a phrase of its own, such as "positions"."""
    UNFILTERED = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED,
        "the faces of {names} may be copies, since they were not compared with all the real faces that their "
        "generator learned without privacy",
        "make the faces with `produce` from the generator's run folder, which filters them", "--private")
    UNRELIABLE = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED, f"for {{names}}, {UNRELIABLE_COMPARISON}",
        "make a new batch with a --reference that is framed like the generated faces", "--private")
    UNFILTERED_ATTACHMENT = auto(), Reach.FILES, Refusal(
        Disclosure.UNFILTERED,
        "these attachments may be copies of the real faces that a generator learned without privacy, or can generate "
        "such copies: {names}", _MOVE)
    PACKED_GENERATOR = auto(), Reach.FILES, Refusal(
        Disclosure.UNFILTERED,
        "these private generators are compressed or inside an archive, so facechain could not stop a later batch "
        "from revealing their training faces: {names}", "attach them unpacked")
    REVEALING_MODEL = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED,
        "with the generator of {names}, anyone could make the faces that a release filter rejects",
        _NO_MODEL, change=_WITHOUT_MODEL)
    EARLIER_GAPS = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED,
        "{names} was filtered against this private generator's own data, so anyone with the generator could make the "
        "rejected faces, which resemble real people", _NO_MODEL, change=_WITHOUT_MODEL)
    NEW_GAPS = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED,
        "{names} may have been filtered against its private generator's own data, and that generator is public, so "
        "anyone could make the rejected faces", "make a new batch without a reference",
        change={"--reference": LEAVE_OUT})
    WEAK_FOR_PEOPLE = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.UNFILTERED,
        "the generator of {names} does not protect people with many training images, whose ε exceeds 100. To publish "
        "a generator, train it with --dp-unit identity", _NO_MODEL, change=_WITHOUT_MODEL)
    MEASURED_FILES = auto(), Reach.FILES, Refusal(
        Disclosure.MEASUREMENTS,
        "these attachments have figures that were measured on a private run's real faces without noise, which its ε "
        "does not cover: {names}", "move them out of the folder, together with the evaluations and reports beside them")
    MEASURED_STAGES = auto(), Reach.ALL, Refusal(
        Disclosure.MEASUREMENTS,
        "the batch's records have figures that were measured on a private run's real faces without noise, which its "
        "ε does not cover: {names}", "make the batch again in a new folder, which leaves them out")
    TYPED_SEED = auto(), Reach.PRIVATE, Refusal(
        Disclosure.SEED, f"the seed of {{names}} was typed and does not look random{_REMAKE}",
        _NEW_SEED, change={"--seed": LEAVE_OUT})
    PUBLIC_SEED = auto(), Reach.PRIVATE, Refusal(
        Disclosure.SEED, f"the seed of {{names}} is already public{_REMAKE}",
        _NEW_SEED, change={"--seed": LEAVE_OUT, "--first": LEAVE_OUT})
    SHARED_SEED = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.SEED,
        "the batch's seed would let anyone with the generator make the images of another private batch: {names}",
        "keep this batch private until you can publish both", "--private")
    WITHHELD = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.WITHHELD, "these images would become more public: {names}",
        "leave those images out")
    ANONYMIZED = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.WITHHELD, "these are anonymised photographs, whose hashes could lead to their originals: {names}",
        "leave those images out", "--private")
    WITHHELD_VERSION = auto(), Reach.NOT_PRIVATE, Refusal(
        Disclosure.WITHHELD, "{names}, which makes it more public",
        "keep it as private as the earlier version", "--private")
# fmt: on


type Findings = Mapping[str, Sequence[str]]
"""The names of the files or batches in which each thing was found."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What was found in some images, and how public they are about to become."""

    found: Findings = field(default_factory=dict)
    details: Mapping[str, Refusal] = field(default_factory=dict)
    """What the caller knows about a finding in this case. The reason follows the rule's, and any advice replaces it."""
    publication: Publication = Publication.PUBLISHED
    publishes_files: bool = True
    can_be_withheld: bool = True
    """False if the images come with a published folder or model, which no privacy option allows."""


def refusals(facts: Facts, disclosed: Collection[str]) -> list[Refusal]:
    """Apply every rule that the author has not waived."""
    applies: Mapping[Reach | None, bool] = {
        Reach.ALL: True,
        Reach.PRIVATE: facts.publication is Publication.PRIVATE,
        Reach.NOT_PRIVATE: facts.publication is not Publication.PRIVATE,
        Reach.FILES: facts.publishes_files,
    }
    refused = []
    for what, names in facts.found.items():
        finding = Finding(what) if what in Finding else Finding.METADATA
        rule, detail = finding.template, facts.details.get(what, Refusal())
        if not names or rule.kind in disclosed or not applies.get(finding.reach):
            continue
        reason = rule.reason.format(what=what, names=join_names(names)) + detail.reason
        option = detail.safer_option or rule.safer_option
        option = option if facts.can_be_withheld or option == "--no-objects" else None
        advice = detail if detail.safer_step else rule
        refused.append(advice._replace(kind=rule.kind, reason=reason, safer_option=option))
    return refused


def merged(*parts: Findings | Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Combine findings, which may also be given as pairs of a finding and a name."""
    found: dict[str, dict[str, None]] = {}
    for part in parts:
        pairs = ((what, name) for what in part for name in part[what]) if isinstance(part, Mapping) else part
        for what, name in pairs:
            found.setdefault(what, {})[name] = None
    return {what: list(names) for what, names in found.items()}


def in_verdict(verdict: GeneratorVerdict, source: str, *, publishes_model: bool = False) -> Findings:
    """Return what the verdict on the generator of the images `source` holds against them."""
    found = {
        Finding.UNFILTERED: bool(verdict.unfiltered_data),
        Finding.UNRELIABLE: verdict.is_unreliable,
        Finding.REVEALING_MODEL: publishes_model and verdict.model_reveals_faces,
        Finding.TYPED_SEED: verdict.is_seed_guessable,
    }
    return {what: [source + verdict.according_to] for what, is_found in found.items() if is_found}


def with_known(found: Findings, known: Iterable[tuple[str, Known]]) -> Findings:
    """Add what is known about images, by their names, to what their files and folders say.

    A filter that an image has passed since clears its label. Where a file or a record already names the cause, the
    memory need not repeat it.
    """
    known = list(known)
    remembered: Findings = {
        Finding.SHEET: [name for name, image in known if image.is_sheet],
        Finding.REAL_FACES: [name for name, image in known if image.is_real and not found.get(Finding.CROPS)],
        Finding.UNFILTERED: [name for name, image in known if image.unfiltered_data],
        Finding.ANONYMIZED: [name for name, image in known if image.is_anonymized],
    }
    filtered = {name for name, image in known if image.is_filtered}
    labelled = [name for name in found.get(Finding.UNFILTERED, ()) if name not in filtered]
    return merged({**found, Finding.UNFILTERED: labelled}, remembered)
