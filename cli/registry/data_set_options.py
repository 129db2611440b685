"""The options `--subset` and `--exact` of `audit` and `verify`."""

from typing import TYPE_CHECKING

import click

from facechain.cli.errors import UsageError

if TYPE_CHECKING:
    from facechain.client.auditing.data_set.expected_batch import ExpectedBatch

subset_option = click.option(
    "--subset",
    is_flag=True,
    help="Accept a data set that contains only part of its batch, or whose images were renamed.",
)
exact_option = click.option(
    "--exact",
    is_flag=True,
    help="Exit with code 2 unless the data set is a folder containing only what `fetch` writes, and none of its images "
    "is a photograph. Implies --regenerate.",
)


def exact_choice(regenerate: bool | None, *, exact: bool) -> bool | None:  # noqa: FBT001 - a value, not a switch
    """Return which images are generated again, given the choice of the flags --regenerate and --no-regenerate."""
    if exact and regenerate is False:
        raise UsageError("--exact has to regenerate every image", advice="leave out --no-regenerate")
    return True if exact else regenerate


def expected_batch(batch: str | None, network: str | None) -> ExpectedBatch | None:
    """Return the batch that the data set is expected to be, or None if no option names one.

    If `--batch` names the batch, a mismatch fails the check. Without that option, the batch comes from a link
    in `--trust-network`, and a mismatch fails only if the data set claims to be the link's.
    """
    from facechain.client.auditing.data_set.expected_batch import ExpectedBatch
    from facechain.client.base.links import read_link
    from facechain.media.dataset.link import is_web_address

    if batch is not None:
        return ExpectedBatch(link=read_link(batch), is_required=True)
    if network is not None and is_web_address(network):
        return ExpectedBatch(link=read_link(network), is_required=False)
    return None
