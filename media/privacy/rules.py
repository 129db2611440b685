"""The rules that say what must not be published, as pure functions from facts to refusals.

The answer does not depend on a terminal, and `--yes` does not change it. To add a rule, add a `Finding`, and report it
where it can be seen.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple, Self

from facechain.consensus.audit.privacy_claims import UNRELIABLE_COMPARISON
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import LEAVE_OUT, Disclosure, Options, Refusal
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.files.image_finder import join_names

from .image_index import Known


class Reach(Enum):
    """The submissions to which a rule applies."""

    ALL = auto()
    PRIVATE = auto()
    NOT_PRIVATE = auto()
    FILES = auto()
    """Those that make the files public."""


class Rule(NamedTuple):
    """What is refused, and what the author can do instead. The fields after `reason` are those of `Refusal`."""

    kind: Disclosure | None
    reach: Reach
    reason: str
    step: str
    option: str | None = None
    change: Options | None = None


_MOVE: Final = "move those files out of the folder"
_NO_MODEL: Final = "make a new batch without the generator's file"
_WITHOUT_MODEL: Final[Options] = {"--publish-model": LEAVE_OUT}
_NEW_SEED: Final = "generate the images again from a random seed, in a new folder"
_REMAKE: Final = ", so anyone with the generator could make these private images"
# fmt: off
_METADATA: Final = Rule(
    Disclosure.METADATA, Reach.FILES, "the files' metadata has {what} ({names})",
    "remove that metadata from copies of the files, and submit those", "--unpublished")


class Finding(StrEnum):
    """Something private in a file or a batch, with its rule. Other private metadata has a phrase, such as "positions"."""

    rule: Rule | None

    def __new__(cls, name: str, rule: Rule | None = None) -> Self:
        finding = str.__new__(cls, name)
        finding._value_, finding.rule = name, rule
        return finding

    PHOTOGRAPH = auto()
    """A file that says that a camera took it. That has no rule, because the author is asked about it."""
    SHEET = auto(), Rule(None, Reach.ALL, "these are sheets of real faces: {names}", _MOVE)
    CROPS = auto(), Rule(
        Disclosure.CROPS, Reach.ALL, "{names} came from `facechain crop`, so those images show real people",
        "leave out the images of real people")
    REAL_FACES = auto(), Rule(
        Disclosure.CROPS, Reach.ALL,
        "these images show real people, as facechain knows from cropping, training or a comparison: {names}",
        "leave out the images of real people")
    UNCHECKED = auto(), Rule(
        Disclosure.CROPS, Reach.ALL, "{names} is gone, and its images were never checked for real faces",
        "restore it, or submit the images from where they are now")
    PROMPTS = "prompts or workflows", Rule(
        Disclosure.PROMPTS, Reach.FILES, "the files' metadata has {what} ({names})",
        "remove them from copies of the files, and submit those", "--unpublished")
    UNFILTERED = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE,
        "the faces of {names} may be copies, since they were not compared with all the real faces that their "
        "generator learned without privacy",
        "make the faces with `produce` from the generator's run folder, which filters them", "--private")
    UNRELIABLE = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE, f"for {{names}}, {UNRELIABLE_COMPARISON}",
        "make a new batch with a --reference that is framed like the generated faces", "--private")
    UNFILTERED_ATTACHMENT = auto(), Rule(
        Disclosure.UNFILTERED, Reach.FILES,
        "these attachments may be copies of the real faces that a generator learned without privacy, or can generate "
        "such copies: {names}", _MOVE)
    PACKED_GENERATOR = auto(), Rule(
        Disclosure.UNFILTERED, Reach.FILES,
        "these private generators are compressed or inside an archive, so facechain could not stop a later batch "
        "from revealing their training faces: {names}", "attach them unpacked")
    REVEALING_MODEL = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE,
        "with the generator of {names}, anyone could make the faces that a release filter rejects",
        _NO_MODEL, change=_WITHOUT_MODEL)
    EARLIER_GAPS = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE,
        "{names} was filtered against this private generator's own data, so anyone with the generator could make the "
        "rejected faces, which resemble real people", _NO_MODEL, change=_WITHOUT_MODEL)
    NEW_GAPS = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE,
        "{names} may have been filtered against its private generator's own data, and that generator is public, so "
        "anyone could make the rejected faces", "make a new batch without a reference",
        change={"--reference": LEAVE_OUT})
    WEAK_FOR_PEOPLE = auto(), Rule(
        Disclosure.UNFILTERED, Reach.NOT_PRIVATE,
        "the generator of {names} does not protect people with many training images, whose ε exceeds 100. To publish "
        "a generator, train it with --dp-unit identity", _NO_MODEL, change=_WITHOUT_MODEL)
    MEASURED_FILES = auto(), Rule(
        Disclosure.MEASUREMENTS, Reach.FILES,
        "these attachments have figures that were measured on a private run's real faces without noise, which its ε "
        "does not cover: {names}", "move them out of the folder, together with the evaluations and reports beside them")
    MEASURED_STAGES = auto(), Rule(
        Disclosure.MEASUREMENTS, Reach.ALL,
        "the batch's records have figures that were measured on a private run's real faces without noise, which its "
        "ε does not cover: {names}", "make the batch again in a new folder, which leaves them out")
    TYPED_SEED = auto(), Rule(
        Disclosure.SEED, Reach.PRIVATE, f"the seed of {{names}} was typed and does not look random{_REMAKE}",
        _NEW_SEED, change={"--seed": LEAVE_OUT})
    PUBLIC_SEED = auto(), Rule(
        Disclosure.SEED, Reach.PRIVATE, f"the seed of {{names}} is already public{_REMAKE}",
        _NEW_SEED, change={"--seed": LEAVE_OUT, "--first": LEAVE_OUT})
    SHARED_SEED = auto(), Rule(
        Disclosure.SEED, Reach.NOT_PRIVATE,
        "the batch's seed would let anyone with the generator make the images of another private batch: {names}",
        "keep this batch private until you can publish both", "--private")
    WITHHELD = auto(), Rule(
        Disclosure.WITHHELD, Reach.NOT_PRIVATE, "these images would become more public: {names}",
        "leave those images out")
    WITHHELD_VERSION = auto(), Rule(
        Disclosure.WITHHELD, Reach.NOT_PRIVATE, "{names}, which makes it more public", "")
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
    applies = {
        Reach.ALL: True,
        Reach.PRIVATE: facts.publication is Publication.PRIVATE,
        Reach.NOT_PRIVATE: facts.publication is not Publication.PRIVATE,
        Reach.FILES: facts.publishes_files,
    }
    refused = []
    for what, names in facts.found.items():
        rule = Finding(what).rule if what in Finding else _METADATA
        if not names or rule is None or rule.kind in disclosed or not applies[rule.reach]:
            continue
        detail = facts.details.get(what, Refusal())
        reason = rule.reason.format(what=what, names=join_names(names)) + detail.reason
        option = detail.safer_option or rule.option
        option = option if facts.can_be_withheld or option == "--no-objects" else None
        advice = detail if detail.safer_step else Refusal(safer_step=rule.step, change=rule.change)
        refused.append(replace(advice, kind=rule.kind, reason=reason, safer_option=option))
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
    """Add what the index knows about images, by their names, to what their files and folders say.

    A filter that an image has passed since clears its label. Where a file or a record already names the cause, the
    index need not repeat it.
    """
    remembered, filtered = defaultdict[str, list[str]](list), set[str]()
    for name, image in known:
        if image.is_sheet:
            remembered[Finding.SHEET].append(name)
        if image.is_real and not found.get(Finding.CROPS):
            remembered[Finding.REAL_FACES].append(name)
        if image.unfiltered_data:
            remembered[Finding.UNFILTERED].append(name)
        if image.is_filtered:
            filtered.add(name)
    labelled = [name for name in found.get(Finding.UNFILTERED, ()) if name not in filtered]
    return merged({**found, Finding.UNFILTERED: labelled}, remembered)
