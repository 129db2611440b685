"""Compute the privacy cost ε of differentially private training, and the noise that a budget requires.

All formulas come from the Opacus library, which has two methods (accountants) for DP-SGD. The reported ε is
the upper bound of the PRV (privacy random variable) accountant. The RDP (Rényi) accountant, which is never
tighter, serves as a cross-check. Adding noise only once, to a sum over all data, has an exact formula.
"""

import math
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cache

import numpy as np
import opacus
from opacus.accountants import PRVAccountant, RDPAccountant
from opacus.accountants.analysis.gdp import delta_eps_mu, eps_from_mu
from opacus.accountants.utils import get_noise_multiplier
from scipy.optimize import brentq

from facechain.gan.base.errors import PrivacyError
from facechain.gan.models.config import MAX_NOISE, PrivacyConfig

from .group_privacy import ROUNDING_PER_STEP

ACCOUNTANT = f"opacus {opacus.__version__} PRV, upper bound"
ANALYTIC_ACCOUNTANT = "analytic Gaussian mechanism (Balle and Wang 2018)"
ANALYTIC_DIGITS = 4
"""Number of decimals to which the privacy cost ε and the noise level are rounded up.

It applies to runs that add noise only once, to a sum over all data, instead of in every step.
"""
LEAST_NOISE = 0.01
"""The smallest noise level tried in the search for the least noise that gives the requested privacy.

It is a safe lower end: so little noise never meets a privacy budget ε that the configuration accepts.
"""
MAX_SAMPLE_RATE = 0.5
"""Largest share of the data set that one step of differentially private training may sample on average.

Above it, random sampling adds little privacy, so the data set is rejected as too small.
"""
EPSILON_ERROR = 0.01
"""Numerical error allowed when ε is computed by the PRV (privacy random variable) method.

The reported ε is an upper bound that includes this error.
"""
RDP_LOOSENESS = 0.7
"""Sets the lower end of the search for the least noise that meets a privacy budget.

The search starts from a cautious estimate by Rényi differential privacy (RDP), and goes down by this factor
until the noise is too weak.
"""
NOISE_HALVINGS = 6
"""Number of bisection steps in the search for the least noise that meets the privacy budget.

The noise level found is at most 0.5% above the true minimum.
"""
ROUNDING_SHARE = 0.05
"""The largest share of δ that the bound on the rounding errors of the PRV accountant may reach.

The errors themselves are a tenth of that bound, which moves ε by far less than `EPSILON_ERROR`.
"""
DISAGREEMENT = 0.02
"""Relative tolerance of the cross-check between the two methods that compute the privacy cost ε.

The method that should give the lower ε may exceed the other by this fraction, plus twice the allowed
numerical error (`EPSILON_ERROR`).
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mechanism:
    """The parameters of one DP-SGD step.

    Each image or person is sampled with the probability `sample_rate`. Gaussian noise is then added to the
    sum of their gradients.
    """

    noise_multiplier: float
    sample_rate: float
    delta: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Spending:
    """The privacy cost ε of some training steps, computed by two methods.

    `prv` (privacy random variables) is the tighter bound. `rdp` (Rényi differential privacy) cross-checks it.
    """

    prv: float
    rdp: float


def sample_rate(*, batch: int, records: int) -> float:
    """Return the probability with which to sample each image or person, so that a step draws `batch` on average.

    `records` is the number of protected images or people.

    Raises:
        PrivacyError: the data set is too small for this batch.
    """
    if batch > MAX_SAMPLE_RATE * records:
        raise PrivacyError(
            f"too few records for private training: found {records}, but a batch of {batch} needs "
            f"{math.ceil(batch / MAX_SAMPLE_RATE)}",
            advice="use more data or a smaller batch",
        )
    return batch / records


def check_delta(delta: float, *, records: int) -> None:
    """Check that the privacy parameter δ is below 1 / `records`, the number of protected images or people.

    Otherwise raise `PrivacyError`: with a larger δ, publishing one person's data outright would count as
    private.
    """
    if delta * records >= 1:
        raise PrivacyError(f"privacy.delta must be below 1/{records} for {records} records, not {delta:g}")


def is_precise(delta: float, *, steps: int) -> bool:
    """Return whether δ is large enough for the PRV accountant, whose rounding errors grow with each step."""
    return steps * ROUNDING_PER_STEP <= ROUNDING_SHARE * delta


def check_precision(delta: float, *, steps: int) -> None:
    """Raise `PrivacyError` if rounding errors could make the ε of this many steps too low."""
    if not is_precise(delta, steps=steps):
        least = 10.0 ** math.ceil(math.log10(steps * ROUNDING_PER_STEP / ROUNDING_SHARE))
        raise PrivacyError(
            f"δ = {delta:g} is too small to compute the ε of {steps:,} steps reliably",
            advice=f"raise --dp-delta to {least:g}",
        )


@cache
def spending(mechanism: Mechanism, steps: int) -> Spending:
    """Return the privacy cost ε of `steps` training steps with DP-SGD, computed by two methods.

    Raises:
        PrivacyError: δ is too small for floating-point arithmetic, or the method that should be tighter gives
            the higher ε, so one of them is wrong.
    """
    if steps == 0:
        return Spending(prv=0.0, rdp=0.0)
    tight = PRVAccountant()
    tight.history = [(mechanism.noise_multiplier, mechanism.sample_rate, steps)]
    with _quiet_accountants():
        try:
            prv = float(tight.get_epsilon(mechanism.delta, eps_error=EPSILON_ERROR))
        except ValueError as error:
            raise PrivacyError(
                f"cannot compute ε at δ = {mechanism.delta:g} ({error})", advice="raise --dp-delta"
            ) from error
    rdp = _rdp_epsilon(mechanism, steps)
    if not prv <= rdp * (1 + DISAGREEMENT) + 2 * EPSILON_ERROR:
        check_precision(mechanism.delta, steps=steps)
        raise PrivacyError(
            f"the privacy accountants disagree: PRV gives ε = {prv:.4f}, above RDP's {rdp:.4f}"
        )
    return Spending(prv=prv, rdp=rdp)


def _rdp_epsilon(mechanism: Mechanism, steps: int) -> float:
    accountant = RDPAccountant()
    accountant.history = [(mechanism.noise_multiplier, mechanism.sample_rate, steps)]
    with _quiet_accountants():
        return float(accountant.get_epsilon(mechanism.delta))


def least_noise(config: PrivacyConfig, *, rate: float, steps: int) -> float:
    """Return the least noise (DP-SGD's noise multiplier) with which `steps` steps stay within the privacy budget.

    `rate` is the probability with which a step samples each image or person.

    Raises:
        PrivacyError: no noise is enough, or δ is too small.
    """

    def is_enough(noise: float) -> bool:
        tried = Mechanism(noise_multiplier=noise, sample_rate=rate, delta=config.delta)
        return spending(tried, steps).prv <= config.epsilon

    check_precision(config.delta, steps=steps)
    high = _noise_by_rdp(config.epsilon, config.delta, rate, steps)
    if high == MAX_NOISE and not is_enough(high):
        raise PrivacyError(
            f"ε = {config.epsilon:g} needs a noise multiplier above the limit of {MAX_NOISE:g}",
            advice="raise --dp-epsilon",
        )
    while is_enough(low := high * RDP_LOOSENESS):
        high = low
    for _ in range(NOISE_HALVINGS):
        middle = (low + high) / 2
        low, high = (low, middle) if is_enough(middle) else (middle, high)
    return high


@cache
def _noise_by_rdp(epsilon: float, delta: float, rate: float, steps: int) -> float:
    """Return a noise that the Rényi accountant finds enough, or `MAX_NOISE` if it cannot show so small an ε."""
    with _quiet_accountants(), suppress(ValueError):
        enough = get_noise_multiplier(
            target_epsilon=epsilon, target_delta=delta, sample_rate=rate, steps=steps, accountant="rdp"
        )
        return min(float(enough), MAX_NOISE)
    return MAX_NOISE


def single_release_noise(*, epsilon: float, delta: float) -> float:
    """Return the least Gaussian noise that makes a sum (ε, δ)-differentially private if it is published only once.

    The result is a standard deviation, in units of the most that one image or person can change the sum.

    Raises:
        PrivacyError: no permitted noise is enough.
    """

    def excess(noise: float) -> float:
        return float(delta_eps_mu(eps=epsilon, mu=1 / noise)) - delta

    if excess(MAX_NOISE) > 0:
        raise PrivacyError(
            f"ε = {epsilon:g} needs a noise multiplier above the limit of {MAX_NOISE:g}",
            advice="raise --dp-epsilon",
        )
    return _rounded_up(brentq(excess, LEAST_NOISE, MAX_NOISE))


def single_release_epsilon(*, noise_multiplier: float, delta: float) -> float:
    """Return the differential privacy cost ε of publishing a sum once, with Gaussian noise added.

    `noise_multiplier` is the noise's standard deviation, in units of the most that one image or person can
    change the sum.
    """
    if delta_eps_mu(eps=0.0, mu=1 / noise_multiplier) <= delta:
        return 0.0
    return _rounded_up(eps_from_mu(mu=1 / noise_multiplier, delta=delta))


def _rounded_up(value: float) -> float:
    return math.ceil(value * 10.0**ANALYTIC_DIGITS) / 10.0**ANALYTIC_DIGITS


@contextmanager
def _quiet_accountants() -> Iterator[None]:
    """Suppress the harmless warnings that Opacus gives while it computes ε.

    They are about log(0), and about the best Rényi order lying at the edge of the range that was tried.
    """
    with np.errstate(divide="ignore", over="ignore"), warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="Optimal order is the")
        yield


def steps_within(mechanism: Mechanism, *, epsilon: float, at_most: int) -> int:
    """Return how many training steps, up to `at_most`, fit into the privacy budget `epsilon`.

    The PRV accountant's memory grows with the ε that it finds, so it is never asked about far too many steps.
    """
    within, beyond = 0, at_most
    while beyond > 1 and _rdp_epsilon(mechanism, beyond) > 2 * epsilon + 1:
        beyond //= 2
    while spending(mechanism, beyond).prv <= epsilon:
        if beyond == at_most:
            return at_most
        within, beyond = beyond, min(2 * beyond, at_most)
    while beyond - within > 1:
        middle = (within + beyond) // 2
        if spending(mechanism, middle).prv <= epsilon:
            within = middle
        else:
            beyond = middle
    return within
