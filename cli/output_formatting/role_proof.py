"""Formats a checked role proof, which shows whether a key had a role at a given height, as JSON and as text."""

from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any, Self

from facechain.cli.common.output import facts
from facechain.cli.errors import ExitCode
from facechain.client.auditing.trust.role_proof import JudgedRole, judge_role

if TYPE_CHECKING:
    from facechain.client.auditing.trust.header_chain import HeaderChain
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.role_and_header_files import RoleFile, RoleVerdict


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleProofReport(JudgedRole):
    """The verdict on a proof of whether a key had a role, with methods that format it and give the exit code."""

    @classmethod
    def of(cls, judged: JudgedRole) -> Self:
        """Return a printable report with the same fields as `judged`, the verdict on a proof of a key's role."""
        return cls(**{field.name: getattr(judged, field.name) for field in fields(judged)})

    @property
    def exit_code(self) -> ExitCode:
        """The command's exit code: 0 if the key had the role, and 1 if it did not.

        It is 8 if the user has no trusted data with which to confirm that the proof comes from the real
        chain.
        """
        if not self.vouched:
            return ExitCode.UNVOUCHED
        return ExitCode.OK if self.held else ExitCode.NOT_FOUND

    @property
    def word(self) -> str:
        """The result as a JSON value: `held` if the key had the role, otherwise `not-held`."""
        return "held" if self.held else "not-held"

    def json(self) -> dict[str, Any]:
        """Return the verdict on whether the key had the role, as the object that --json prints."""
        proof, entry = self.file.proof, self.verdict.entry
        return {
            "result": self.word if self.vouched else "unvouched",
            "says": self.word,
            "role": proof.role.label,
            "key": proof.key.hex(),
            "height": self.height,
            "intervals": [
                [start, None if until == 2**64 - 1 else until - 1] for start, until in entry.intervals
            ],
            "suspect_since": entry.suspect_since,
            "anchor": {"height": proof.anchor.height, "hash": proof.anchor.hash.hex()},
            "network": self.verdict.network_id.hex(),
            "network_trusted": self.network_trusted,
            "confirmations": self.verdict.confirmations,
        }

    def lines(self) -> list[str]:
        """Return the verdict on whether the key had the role, as lines of text for the user."""
        proof, verdict = self.file.proof, self.verdict
        spans = [
            f"{start} onwards" if until == 2**64 - 1 else f"{start} to {until - 1}"
            for start, until in verdict.entry.intervals
        ]
        says = (
            f"the key {'had' if self.held else 'did not have'} the {proof.role.label} role at height "
            f"{self.height}"
        )
        first = f"{self.word.upper().replace('-', ' ')}: {says}"
        if not self.vouched:
            first = f"UNVOUCHED: you have no trust anchor for this chain; according to the proof, {says}"
        trusted = (
            "trusted"
            if self.network_trusted
            else "not confirmed: specify the network you trust with --network"
        )
        disputed = verdict.entry.suspect_since
        return [
            first,
            "",
            *facts(
                [
                    ("key", proof.key.hex()),
                    ("heights", ", ".join(spans) or "never"),
                    ("disputed", "no" if disputed is None else f"from height {disputed}"),
                    ("as of", f"block {proof.anchor.height} {proof.anchor.hash.hex()}"),
                    ("chain", _chain(verdict)),
                    ("network", f"{verdict.network_name} {verdict.network_id.hex()} ({trusted})"),
                ]
            ),
        ]


def _chain(verdict: RoleVerdict) -> str:
    if verdict.confirmations is None:
        return "not checked, so the block could be forged; run `facechain headers sync` and pass --headers"
    return f"on your headers, {verdict.confirmations} confirmations"


def judge(
    file: RoleFile,
    *,
    height: int | None,
    trusted: bytes | None,
    headers: HeaderChain | LightClient | None,
    must_vouch: bool = False,
) -> RoleProofReport:
    """Verify a proof of whether a key had a role at a block height, and return the verdict in printable form."""
    return RoleProofReport.of(
        judge_role(file, height=height, trusted=trusted, headers=headers, must_vouch=must_vouch)
    )
