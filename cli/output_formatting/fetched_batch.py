"""Words the answer of `facechain fetch`."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from facechain.cli.common.output import plain
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.system.command_lines import join_words

from .answer import FROM_LINK, USUAL_STEPS, Answer, Row
from .registration_rows import privacy_cautions, registration_rows
from .short_texts import newer_version_lines

if TYPE_CHECKING:
    from facechain.client.fetching.results import FetchedBatch


def fetch_answer(fetched: FetchedBatch, check: Sequence[str], *, is_offline: bool, is_sample: bool) -> Answer:
    """Return the answer about a fetched batch. `check` has the words of the command that checks its folder."""
    count = fetched.attachments
    attached = f", with {counted(count, 'attachment')}" if count else ""
    rows = registration_rows(fetched.registrations)
    if fetched.model_file is not None:
        rows.append(("model file", f"{fetched.path / fetched.model_file}, with the registered hash"))
    if fetched.is_from_further_node:
        rows.append(("answered by", ", ".join(fetched.nodes)))
    return Answer(
        result=_result(fetched),
        headline=f"{fetched.images:,} of {fetched.registered:,} registered images are in {fetched.path}{attached}",
        notes=list(_notes(fetched, is_offline=is_offline, is_sample=is_sample)),
        problems=_absent_files(fetched, is_offline=is_offline),
        rows=rows,
        step=_check_step(fetched, check) if fetched.is_complete else _completing_step(fetched),
        detail_rows=[*_detail_rows(fetched, is_offline=is_offline), *_labels(fetched)],
    )


def _result(fetched: FetchedBatch) -> str:
    if fetched.failed:
        return Result.FAILED
    if fetched.registration is not Result.VERIFIED:
        return fetched.registration
    if len(fetched.withdrawn) == fetched.registered:
        return Result.WITHDRAWN
    return "fetched" if fetched.is_complete else "incomplete"


def _notes(fetched: FetchedBatch, *, is_offline: bool, is_sample: bool) -> Iterator[str]:
    if fetched.is_complete:
        yield "Fetching does not prove that the images are synthetic."
    yield from privacy_cautions(fetched.registrations)
    if fetched.network_from_link:
        yield FROM_LINK
    if is_offline:
        yield "No node was contacted, so withdrawals made after the proof file was saved are unknown."
    elif fetched.awaits_checkpoint:
        yield "No checkpoint covers this batch yet. Fetch it again later, so that its proof works offline."
    if is_sample and fetched.attachments:
        yield "--count limits only the images. To skip the attachments, add --only with the images' folder or a file pattern."
    if fetched.is_complete and fetched.is_model_published and fetched.model_file is None:
        yield "The author has published the model. To download the model too, add --include-model."
    yield from newer_version_lines(fetched.newer_version)


def _absent_files(fetched: FetchedBatch, *, is_offline: bool) -> dict[tuple[str, str], list[str]]:
    source = f"according to the {'proof file' if is_offline else 'node'}"
    groups = {
        ("withdrawn", f"left out, {source}"): list(fetched.withdrawn),
        ("erased", f"left out, {source}"): list(fetched.erased),
        ("missing", ""): [*fetched.missing, *fetched.missing_attachments],
    }
    for label, reasons in (("not written", fetched.unsupported_paths), ("failed", fetched.failed)):
        for name, reason in reasons.items():
            groups.setdefault((label, reason), []).append(name)
    return {group: names for group, names in groups.items() if names}


def _check_step(fetched: FetchedBatch, check: Sequence[str]) -> Step:
    options = ["--regenerate"] if fetched.names_portraits or fetched.model_file is not None else []
    if fetched.not_requested or fetched.attachments_not_requested:
        options.append("--subset")
    if fetched.model_file is not None:
        options += ["--generator", str(fetched.path / fetched.model_file)]
    return Step(
        "to check the folder, run ", Command(join_words(["facechain", *check[:2], *options, *check[2:]]))
    )


def _completing_step(fetched: FetchedBatch) -> Step | None:
    if fetched.failed:
        return Step("run this command again with another node", kind=StepKind.REPEATS)
    if _result(fetched) in USUAL_STEPS:
        return USUAL_STEPS[_result(fetched)]
    if fetched.unsupported_paths:
        return Step(
            "to get every file, fetch on Linux or into WSL's home folder. To verify this folder, add --subset"
        )
    if fetched.lacks_only_shards:  # a warning says where to get them
        return None
    if fetched.attachments is not None and (fetched.missing or fetched.missing_attachments):
        return Step(
            "to get the missing files, try again later or with the author's node. If the author "
            "distributes them elsewhere, pass the folder that contains them as --out",
            kind=StepKind.REPEATS,
        )
    if fetched.missing or fetched.missing_attachments:
        return Step(
            "to get the missing files, run this command again later, or with another node",
            kind=StepKind.REPEATS,
        )
    return None


def _detail_rows(fetched: FetchedBatch, *, is_offline: bool) -> Iterator[Row]:
    yield "batch id", fetched.batch.hex()
    yield "network", fetched.network_id.hex()
    if fetched.nodes:
        yield "answered by", ", ".join(fetched.nodes)
    if not is_offline:
        yield "downloaded", f"{fetched.downloaded:,}"
    for name, count, meaning in (
        (
            "generated",
            fetched.generated,
            "from the seed" + ", because the node did not send them" * (not is_offline),
        ),
        ("left out", fetched.not_requested, "not selected by --count or --only"),
        ("left out", fetched.attachments_not_requested, "of the attachments, not selected by --only"),
        (
            "kept",
            fetched.kept,
            "from an earlier run" if fetched.attachments is None else "already present",
        ),
        ("other bytes", fetched.matched_by_pixels, "with the registered pixels, but not the registered file"),
        (
            "file hash only",
            fetched.matched_by_file,
            "in lossy formats, whose pixels could not be confirmed here",
        ),
    ):
        if count:
            yield name, f"{count:,} {meaning}"


def _labels(fetched: FetchedBatch) -> Iterator[Row]:
    if fetched.attachments is not None:  # they are in the author's own files
        return
    yield "labels", plain(fetched.labels)
    if fetched.missing_labels:
        yield "missing labels", f"{plain(fetched.missing_labels)}, which only the author has"
    elif set(fetched.labels) <= {"cluster"}:
        yield "missing labels", "any others, which only the author would have"
