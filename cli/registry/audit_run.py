"""The options of one `facechain audit`, and the steps that its three routes share."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import say, say_note
from facechain.cli.common.trusted_network import (
    is_api_named,
    network_and_trust_store,
    node_client,
    trusted_network,
)
from facechain.cli.errors import UsageError
from facechain.client.auditing.data_set.audit_options import AuditListener
from facechain.client.auditing.data_set.subjects import (
    DataSetSubject,
    FoundBatch,
    SetSubject,
    SubjectResolver,
)
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.lacking_blocks import ASK_ANOTHER, REMEDY
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.steps import Step, joined
from facechain.media.files.image_finder import is_folder_or_archive
from facechain.media.verdict.sentence_formatting import sentence
from facechain.system.files.synced import sync_output

from .audit_notes import NotePrinter
from .data_set_options import expected_batch
from .next_commands import NextCommands

if TYPE_CHECKING:
    from facechain.cli.output_formatting.answer import Answer
    from facechain.cli.output_formatting.audit_file import AuditFile
    from facechain.client.auditing.data_set.auditor import Auditor
    from facechain.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from facechain.client.auditing.image.audit import Audit
    from facechain.client.auditing.image.regenerator import RegenerationPolicy
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.verify_absence import JudgedAbsence
    from facechain.system.data_dir import DataDir

    from .audit_output import AuditOutput

ONE_PROOF_ONLY: Final = "--proof works with only one image or one registered batch"
_ADVISED_MAX: Final = 3
"""For how many arguments an error names a command."""


def open_results(out: Path | None, *, regenerate: bool) -> AbstractContextManager[AuditFile | None]:
    """Open the file of `--out`, if there is one, with the results of earlier runs."""
    if out is None:
        return nullcontext()
    from facechain.cli.output_formatting.audit_file import open_audit_file

    return open_audit_file(out, regenerate=regenerate)


@dataclass(frozen=True, kw_only=True)
class AuditRun:
    """One run of `facechain audit`."""

    policy: RegenerationPolicy
    trust_network: str | None
    api: str
    data_dir: DataDir
    as_json: bool
    subset: bool = False
    exact: bool = False
    verbose: bool = False
    file: AuditFile | None = None
    """The open file of `--out`."""
    proof: Path | None = None

    @cached_property
    def resolver(self) -> SubjectResolver:
        """Finds out what the arguments name."""
        return SubjectResolver(
            data_dir=self.data_dir,
            trusted_network=partial(trusted_network, self.trust_network, self.data_dir),
            auditor=partial(self._auditor, listener=NotePrinter()),
            notify=say_note,
        )

    @cached_property
    def commands(self) -> NextCommands:
        """Builds the commands that an answer suggests."""
        return NextCommands(api=self.api, trust_network=self.trust_network, data_dir=self.data_dir)

    def trust(self) -> tuple[bytes | None, TrustStore | None]:
        """Return the id of the trusted network and its trust store, or None for both."""
        return network_and_trust_store(self.trust_network, self.data_dir)

    def ask[ResultT](self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        """Run `question` with a client of the node."""
        from facechain.client.base.api_tokens import ask_node

        return ask_node(self.api, self.data_dir, question)

    def output(self, *, is_list: bool, listed_as: Mapping[str, Sequence[str]] | None = None) -> AuditOutput:
        """Return the output for a set or a list."""
        from .audit_output import AuditOutput, OutputOptions

        options = OutputOptions(
            as_json=self.as_json,
            verbose=self.verbose,
            exact=self.exact,
            regenerate=bool(self.policy.regenerate),
            is_list=is_list,
            listed_as=listed_as or {},
        )
        return AuditOutput(options, self.commands, self.file)

    def audit_set(self, subject: SetSubject, output: AuditOutput) -> None:
        """Audit a batch or a data set, save its proof if that is wanted, and print the verdict.

        A data set that cannot be read gets a line, so that the other subjects of a list are still audited.
        """
        from facechain.client.auditing.image.bulk_audit import Audited
        from facechain.client.batch.batch_rejection import BatchRejected

        from .audit_set import SetOptions, follow_set

        advice = "if all these images are from one batch, add --subset to save that batch's proof"
        options = SetOptions(
            lists_every_image=isinstance(subject, FoundBatch) and subject.is_named_by_hash,
            plain_folder_error=None if self.proof is None else UsageError(ONE_PROOF_ONLY, advice=advice),
        )
        try:
            with follow_set(output, options) as listener:
                found = self.ask(lambda client: _check_set(self._auditor(client, listener), subject))
        except BatchRejected as error:
            if isinstance(subject, FoundBatch):
                raise
            if not output.options.is_list and not is_folder_or_archive(subject.path):
                raise
            output.add_single(Audited(name=str(subject.path), audit=None, error=error))
            return
        self.save_proof(found, None if isinstance(subject, FoundBatch) else str(subject.path))
        verdict = listener.verdict(found)
        output.report(replace(verdict, answers=list(map(self.without_done_step, verdict.answers))))

    def without_done_step(self, answer: Answer) -> Answer:
        """Return an answer that does not advise --proof to a user who has just passed it."""
        return replace(answer, step=Step(ASK_ANOTHER)) if self.proof and answer.step == REMEDY else answer

    def save_proof(self, found: Audit | BatchAudit | DataSetAudit, subject: str | None) -> None:
        """Write the file of `--proof`, if that option was given. `subject` is the path or hash that it is about."""
        if self.proof is None:
            return
        from facechain.client.auditing.image.audit import Audit

        is_written = _write_proof(
            found, self.proof, trust_network=self.trust_network, api=self.api, data_dir=self.data_dir
        )
        if not is_written or subject is None:
            return
        if isinstance(found, Audit) and found.is_decided_by_another_file and found.provenance is not None:
            step = self.commands.verify_with(Path(found.provenance.record.pixel_hash.hex()), self.proof)
            say_note(f"the proof is about another file with the same pixels; to check it, {step}")
        elif found.lacks_blocks:
            say_note(
                f"to check the proof as of its own date, {self.commands.verify_with(Path(subject), self.proof)}"
            )

    def verify_commands(self, arguments: Sequence[str], *, is_node_gone: bool) -> Step:
        """Return the commands that check the first few arguments with a proof file. It is empty if none is at hand."""
        chosen = {
            "--regenerate": self.policy.regenerate is True,
            "--no-regenerate": self.policy.regenerate is False,
            "--subset": self.subset,
            "--exact": self.exact,
        }
        flags = [flag for flag, is_set in chosen.items() if is_set]
        first = arguments[:_ADVISED_MAX]
        return joined(
            " and ", *(self.commands.verify(item, flags, is_node_gone=is_node_gone) for item in first)
        )

    def _auditor(self, client: NodeApi, listener: AuditListener) -> Auditor:
        from facechain.client.auditing.data_set.auditor import Auditor
        from facechain.client.auditing.trust.node_and_network import NodeAndNetwork

        trust = NodeAndNetwork(
            client=client,
            trusted=trusted_network(self.trust_network, self.data_dir),
            data_dir=self.data_dir,
            is_node_named=is_api_named(self.api),
            is_network_named=self.trust_network is not None,
        )
        expected = expected_batch(None, self.trust_network)
        return Auditor(
            trust=trust, policy=self.policy, subset=self.subset, listener=listener, expected=expected
        )


async def _check_set(auditor: Auditor, subject: SetSubject) -> BatchAudit | DataSetAudit:
    if isinstance(subject, DataSetSubject):
        return await auditor.audit_data_set(subject.path)
    return await auditor.audit_found(subject.batch, subject.source)


def _write_proof(
    found: Audit | BatchAudit | DataSetAudit,
    path: Path,
    *,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
) -> bool:
    """Write the proof of an audit's result to `path`. If there is none, report why on stderr and return False."""
    from facechain.client.auditing.image.proof_files import NoProof

    try:
        with node_client(api, data_dir, trust_network) as node:
            proof = node.proof(found)
    except NoProof as error:
        say(f"{path} was not written: {error.message}")
        return False
    path.write_bytes(proof.content)
    sync_output(path)
    say(f"wrote {path} ({len(proof.content):,} bytes)")
    if proof.absence is not None:
        say(_what_it_shows(proof.absence))
    for reason in () if proof.absence is None else proof.absence.reasons:
        if reason.cause is Cause.PIXEL_HASH_ONLY:
            say_note(f"{reason.text}. To cover that, {reason.remedy}.")
    if proof.awaits_checkpoint:
        say(
            "No checkpoint covers this result yet, so other machines need block headers to verify the file. Save "
            "it again after the administrators have run `facechain checkpoint witness` or `facechain checkpoint "
            "create`."
        )
    return True


def _what_it_shows(absence: JudgedAbsence) -> str:
    if absence.result is Result.NOT_FOUND:
        return f"It proves that no image with this pixel hash is registered up to block {absence.height}."
    return sentence(absence.headline)
