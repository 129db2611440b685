"""Checks in a running node's status that its chain grows and its files are there, for `doctor` and `node status`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from facechain.media.dataset.given_up import given_up_marker

from .doctor_checks import DoctorFinding, good, warning

RESTORE_ADVICE: Final = "restore a backup or have their author submit them again"


def examine_status(status: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Check the answer of `GET /v1/status`. Nodes up to release 0.5.0 lack the fields that are read here."""
    if waits := status.get("mining_waits"):
        yield warning("mining", waits["reason"], waits["cure"])
    elif stale := status.get("stale_tip"):
        yield warning("chain", stale["reason"], stale["cure"])
    if missing := status.get("missing_files"):
        yield _published_files(missing)
        yield from _labels(missing, mines_alone=bool(status.get("mined_recent_blocks")))
        if lost := missing.get("lost", 0) - missing.get("lost_labels", 0):
            yield warning(
                "lost uploads",
                f"this node has lost {lost:,} of its uploads, and fetches them back while it has 1 GiB of free disk space",
                f"if the number does not fall, add a peer that has them, {RESTORE_ADVICE}; "
                "to give them up, stop the node and delete uploads.sqlite",
            )
        if missing["damaged"]:
            found = f"objects/damaged has {missing['damaged']:,} of the uploads, for which no good copy was found yet"
            yield warning(
                "damaged files",
                found,
                f"unless the power was cut, check the disk; then {RESTORE_ADVICE}; delete a file there to give it up",
            )


def _labels(missing: Mapping[str, Any], *, mines_alone: bool) -> Iterator[DoctorFinding]:
    """Report missing labels. A node that mines alone is probably the one to which every author submits."""
    if lost := missing.get("lost_labels"):
        batches = missing["lost_label_batches"]
        found = f"this node's attachments or published labels are lost or damaged for {lost:,} of its batches, such as {', '.join(batches)}"
        yield warning("lost labels", found, _labels_cure(batches[0]))
    if others := missing.get("labels_elsewhere"):
        batches = missing["labels_elsewhere_batches"]
        found = (
            f"this node lacks the attachments or the labels of {others:,} of other authors' batches, such as {', '.join(batches)}; "
            "they were uploaded to another node, or lost in a restore"
        )
        yield warning("labels", found, _labels_cure(batches[0])) if mines_alone else good("labels", found)


def _labels_cure(batch: str) -> str:
    return (
        "peers do not pass them on, so restore a backup, or have their author run `facechain submit --batch FOLDER` "
        "with its earlier options; "
        f"to give up those of the first batch, run: facechain node picture hide {given_up_marker(bytes.fromhex(batch)).hex()}"
    )


def _published_files(missing: Mapping[str, Any]) -> DoctorFinding:
    name, found = "published files", f"this node lacks {missing['count']:,} of the published files"
    if not missing["count"]:
        return good(name, "no image is missing" if missing.get("lost_labels") else "none is missing")
    if missing["unavailable"]:
        return warning(
            name,
            f"{found}, and no peer had {missing['unavailable']:,} of them, such as {missing['examples'][0]}",
            f"add a peer that has them, {RESTORE_ADVICE}; files over 4 MiB are not passed on",
        )
    if missing["cache"] == "off":
        return good(name, f"{found}, because fetched_images_mib is 0")
    if missing["cache"] == "full":
        cure = "it fetches them on demand; to keep them all, raise fetched_images_mib or free disk space"
        return warning(name, f"{found}, and its cache is full", cure)
    return warning(name, found, "it fetches them from its peers; if the number does not fall, add a peer")
