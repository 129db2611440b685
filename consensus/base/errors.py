"""The table of named protocol rules (`RULES`) and the exceptions that report a broken rule or bad data.

The validation modules raise these errors. The node reads a rule's `permanent`, `punish` and `cacheable` flags
to decide whether to retry, to penalise the peer and to remember the block as invalid.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from .exit_codes import GOT_CHARACTERS_MAX, ExitCode, ReportedError, format_error, truncate


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A named rule of the protocol, and how a node reacts to a block or statement that breaks it.

    `permanent` is False if the block or statement may become valid later, when time passes or a parent
    arrives.

    `punish` says whether the peer that sent it is penalised. It is False for rules that an honest peer can
    break through bad timing, for example by relaying a statement that has just expired.

    `cacheable` says whether the node may remember the block's hash as invalid. It is False for a bad
    signature or a mismatched body, which anyone can attach to a valid header. A statement that is rejected
    outside a block is never remembered as invalid, because it may become valid as the chain changes.
    """

    code: str
    permanent: bool
    punish: bool
    cacheable: bool
    summary: str


def _rule(code: str, summary: str, *, punish: bool = True, cacheable: bool = True) -> Rule:
    return Rule(code=code, permanent=True, punish=punish, cacheable=cacheable, summary=summary)


def _temporary(code: str, summary: str) -> Rule:
    return Rule(code=code, permanent=False, punish=False, cacheable=False, summary=summary)


_ALL: Final = (
    # headers
    _rule("high-hash", "the header's hash is not below its target"),
    _rule("bad-diffbits", "the header's difficulty bits do not follow the retarget rule"),
    _rule("time-too-old", "the header's time is not after the median time past"),
    _temporary("time-too-new", "the header's time is too far ahead of this node's clock"),
    _rule("bad-prevblk", "the previous block is invalid, or is not the one that the header refers to"),
    _temporary("missing-parent", "this node does not have the previous block yet"),
    _rule("bad-height", "the height is not the parent's height plus one"),
    _temporary("unknown-version", "this node does not support the header's version"),
    _rule("bad-version", "the header's version is not in force at this height"),
    _rule("bad-seal", "the producer's signature over the header is not valid", cacheable=False),
    _rule("unauthorized-producer", "the block's signer is not a producer in the parent's state"),
    _rule("producer-share", "the key has mined more of the recent blocks than its share allows"),
    _rule(
        "below-checkpoint", "the chain forks off below an accepted checkpoint", punish=False, cacheable=False
    ),
    _rule("max-reorg", "the reorganisation is deeper than this node allows", punish=False, cacheable=False),
    # bodies
    _rule("bad-merkle-root", "the body does not hash to the header's body root", cacheable=False),
    _rule("bad-state-root", "the state after the block is not the one that the header commits to"),
    _rule("oversized", "a size limit of the network is exceeded"),
    _rule("too-many-statements", "the body contains more statements than the limit allows"),
    _rule("author-quota", "an author has exceeded their byte quota for the block or the day", punish=False),
    _rule("early-heartbeat", "an empty block was mined before the heartbeat interval had passed"),
    # statements
    _rule("bad-signature", "the signature does not verify under the author's key", cacheable=False),
    _rule(
        "unauthorized-author",
        "the author does not have a role that allows this kind of statement",
        punish=False,
    ),
    _rule("bad-sequence", "the sequence number is not the author's next one", punish=False),
    _rule("expired-statement", "the chain has passed the statement's last valid height", punish=False),
    _rule("bad-payload", "the payload breaks a rule for its kind of statement"),
    _rule("payload-mismatch", "the payload does not hash to the header's payload hash", cacheable=False),
    _rule("state-conflict", "the requested change conflicts with the chain state", punish=False),
    _rule("unknown-reference", "one of the statement's inputs is not on this chain", punish=False),
    _rule("unknown-proposal", "the approved proposal is not open on this chain", punish=False),
    _rule("duplicate-approval", "this administrator has already approved the proposal", punish=False),
    _rule("last-admin", "the change would leave fewer administrators than the quorum requires", punish=False),
    _rule("own-sealer", "the block revokes the producer role of its own signer", punish=False),
)

RULES: Final[Mapping[str, Rule]] = MappingProxyType({rule.code: rule for rule in _ALL})
"""All rules that a block or statement must follow, keyed by the code shown in errors, such as `high-hash`."""


class ConsensusError(ReportedError):
    """Base class of consensus errors. `code` is a machine-readable reason, and `message` explains it to a person."""

    exit_code = ExitCode.FAILED

    def __init__(self, code: str, message: str, *, advice: str | None = None) -> None:
        super().__init__(code, message, advice=advice)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return " ".join(format_error(f"{self.code}: {self.message}", None, None, self.advice).split())


def _compare(what: str, expected: object, got: object) -> str:
    return f"{what}: expected {expected}, got {truncate(str(got), GOT_CHARACTERS_MAX)}"


class DecodeError(ConsensusError):
    """The input is not the canonical encoding of a valid value. Retrying will not help."""

    def __init__(self, what: str, *, expected: object, got: object) -> None:
        """Describe the mismatch. `what` names the structure or field that could not be decoded."""
        super().__init__("decode-error", _compare(what, expected, got))
        self.what = what
        self.expected = expected
        self.got = got


class ProofError(ConsensusError):
    """A proof is invalid: for example, its Merkle path does not lead to the expected root."""

    def __init__(self, what: str, *, expected: object, got: object) -> None:
        """Describe the mismatch. `what` names the proof, or the part of it that failed."""
        super().__init__("bad-proof", _compare(what, expected, got))
        self.what = what
        self.expected = expected
        self.got = got


class RuleViolation(ConsensusError):
    """A block or statement breaks a protocol rule. Unless the error is `Temporary`, it is invalid on this chain."""

    permanent = True

    def __init__(self, rule: Rule | str, *, expected: object, got: object) -> None:
        """Report that `rule`, given as a `Rule` or by its code, was broken.

        Raises KeyError for an unknown rule. Raises ValueError if a permanent rule is reported as `Temporary`,
        or the reverse.
        """
        self.rule = RULES[rule.code if isinstance(rule, Rule) else rule]
        if self.rule.permanent is not self.permanent:
            raise ValueError(
                f"{self.rule.code}: expected the class for permanent={self.rule.permanent} rules"
            )
        super().__init__(self.rule.code, _compare(self.rule.summary, expected, got))
        self.expected = expected
        self.got = got


class Temporary(RuleViolation):
    """A rule is not met yet. The sender is not penalised, and the same object may be accepted later."""

    permanent = False
