"""Options that name the certificate authorities trusted for signatures and time stamps on C2PA manifests."""

import os
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

from .options import ListOption, file_option


def trust_lists_option(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options that name the certificate authorities trusted for C2PA manifests.

    `--trust` is for signatures, and `--tsa-trust` for time stamps. The command receives both as `trust_lists:
    TrustLists`. It must also have `--data-dir`, because the defaults come from the data directory's settings.
    """

    @wraps(command)
    def run(*, trust: tuple[Path, ...], tsa_trust: tuple[Path, ...], **given: Any) -> object:
        from facechain.media.marks.facts.trust_lists import load_trust_lists
        from facechain.node.settings.config import trust_list_files

        signers, time_stamps = trust_list_files(given["data_dir"], os.environ)
        return command(**given, trust_lists=load_trust_lists(trust or signers, tsa_trust or time_stamps))

    with_time_stamps = file_option(
        "--tsa-trust",
        cls=ListOption,
        exists=True,
        metavar="FILE",
        help="PEM certificates of the authorities that you trust for timestamps only. Repeatable.  [default: the "
        "c2pa_tsa_trust setting]",
    )(run)
    return file_option(
        "--trust",
        cls=ListOption,
        exists=True,
        metavar="FILE",
        help="PEM certificates of the authorities whose signers you trust. Repeatable.  [default: the c2pa_trust "
        "setting]",
    )(with_time_stamps)
