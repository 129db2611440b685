"""The result of one check of `facechain doctor`. `node status` uses it too, so this module imports no check."""

from dataclasses import dataclass
from enum import StrEnum


class CheckSeverity(StrEnum):
    """The severity of a check's result."""

    GOOD = "good"
    WARNING = "warning"
    """The node can run, but something is missing or will fail later."""
    PROBLEM = "problem"
    """The node cannot run, or cannot run as configured."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DoctorFinding:
    """The result of one check of `facechain doctor`: its name, severity, what was found, and a suggested fix."""

    name: str
    state: CheckSeverity
    found: str
    advice: str = ""
    """The next steps. `consensus.base.steps.steps_of` gives them as values."""

    def to_json(self) -> dict[str, str]:
        return {"name": self.name, "state": self.state, "found": self.found, "cure": self.advice}


def good(name: str, found: str) -> DoctorFinding:
    """Return the result of a check that found nothing wrong."""
    return DoctorFinding(name=name, state=CheckSeverity.GOOD, found=found)


def problem(name: str, found: str, advice: str) -> DoctorFinding:
    """Return the result of a check that found a fault which stops the node from working."""
    return DoctorFinding(name=name, state=CheckSeverity.PROBLEM, found=found, advice=advice)


def warning(name: str, found: str, advice: str) -> DoctorFinding:
    """Return the result of a check that found something which will cause a problem later."""
    return DoctorFinding(name=name, state=CheckSeverity.WARNING, found=found, advice=advice)
