"""Checks in a running node's status that its chain grows and its files are there, for `doctor` and `node status`."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from facechain.consensus.base.steps import Plan, Step
from facechain.media.dataset.given_up import given_up_marker
from facechain.node.repair_advice import absent_peers, command_in, lost_blocks, lost_files

from .doctor_findings import DoctorFinding, good, warning
from .doctor_set_checks import examine_sets, lost_files_of_any_set, put_back_step


def examine_growth(status: Mapping[str, Any], data_dir: Path | None = None) -> Iterator[DoctorFinding]:
    """Yield the first cause that holds a node's chain back, if there is one. `data_dir` is the node's, if that is known."""
    if blocks := status.get("lost_final_blocks"):
        plan = lost_blocks(data_dir, is_empty=not status["height"], is_replaced=bool(blocks.get("replaced")))
        yield warning("final blocks", blocks["reason"], plan)
    elif waits := status.get("mining_waits"):
        yield warning("mining", waits["reason"], absent_peers(data_dir))
    elif stale := status.get("stale_tip"):
        yield warning("chain", stale["reason"], stale["cure"])


def examine_miner(status: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Warn if the node reports that its mining key has no role. `doctor` checks the settings for that instead."""
    if paused := status.get("mining_paused"):
        yield warning("mining role", "mining is paused, so this node adds no blocks", paused["cure"])


def examine_status(status: Mapping[str, Any], data_dir: Path | None = None) -> Iterator[DoctorFinding]:
    """Check the answer of `GET /v1/status`."""
    growth = list(examine_growth(status, data_dir))
    yield from growth
    # A stale tip's reason already has the claim. It is unverified, so by itself it is no reason for a warning.
    if (height := status.get("reported_height")) and all(finding.name != "chain" for finding in growth):
        yield good("chain", f"a peer reports height {height}, but its blocks have not arrived yet")
    sets = status.get("data_sets") or {}
    yield from examine_sets(sets, data_dir)
    if missing := status.get("missing_files"):
        if not sets.get("mirror"):  # a mirror reports its sets instead
            yield _published_files(missing, sets, data_dir)
        yield from _labels(missing, sets, data_dir, mines_alone=bool(status.get("mined_recent_blocks")))
        if lost := missing.get("lost", 0) - missing.get("lost_labels", 0):
            yield warning(
                "lost uploads",
                f"this node has lost {lost:,} of its uploads, and will try to fetch them again as long as "
                "it has 1 GiB of free disk space",
                Plan(
                    lost_files_of_any_set(sets, data_dir),
                    "to abandon them, stop the node and delete uploads.sqlite",
                ),
            )
        if missing["damaged"]:
            found = (
                f"no intact copy has been found yet for {missing['damaged']:,} of the uploads in "
                "objects/damaged"
            )
            yield warning(
                "damaged files",
                found,
                Plan(
                    "check the disk, unless a power cut explains the damage",
                    lost_files_of_any_set(sets, data_dir),
                    "to abandon a file, move it out of objects/damaged",
                ),
            )


def _labels(
    missing: Mapping[str, Any], sets: Mapping[str, Any], data_dir: Path | None, *, mines_alone: bool
) -> Iterator[DoctorFinding]:
    """Report missing labels and attachments.

    If the node is the only miner (`mines_alone`), all authors probably submit to it, so other authors'
    missing labels cause a warning. Otherwise they are only mentioned. If the node has counted its `sets`, they are left out,
    because the finding on data sets already names those batches.
    """
    if lost := missing.get("lost_labels"):
        batches = missing["lost_label_batches"]
        found = (
            f"this node is missing attachments or labels for {lost:,} of its own batches, such as "
            f"{', '.join(batches)}; they are lost or damaged, or were uploaded to another node"
        )
        yield warning("lost labels", found, _labels_advice(batches, sets, data_dir))
    if others := missing.get("labels_elsewhere"):
        batches = missing["labels_elsewhere_batches"]
        found = (
            f"this node is missing attachments or labels for {others:,} of the batches by other authors, "
            f"such as {', '.join(batches)}; they were uploaded to another node, or lost in a restore"
        )
        if mines_alone:
            yield warning("labels", found, _labels_advice(batches, sets, data_dir))
        elif not sets:
            yield good("labels", found)


def _labels_advice(batches: list[str], sets: Mapping[str, Any], data_dir: Path | None) -> Plan:
    marker = given_up_marker(bytes.fromhex(batches[0])).hex()
    return Plan(
        "if the files were uploaded to a peer, start the node with --mirror",
        lost_files(data_dir, put_back=put_back_step(sets, batches)),
        Step(
            "to abandon the missing files of the first batch, run ",
            command_in(data_dir, "node", "picture", "hide", marker),
        ),
    )


def _published_files(
    missing: Mapping[str, Any], sets: Mapping[str, Any], data_dir: Path | None
) -> DoctorFinding:
    name, found = "published files", f"this node is missing {missing['count']:,} of the published files"
    if not missing["count"]:
        lacks_others = missing.get("lost_labels") or missing.get("labels_elsewhere") or sets.get("others")
        return good(name, "no images are missing" if lacks_others else "none are missing")
    if missing["unavailable"]:
        return warning(
            name,
            f"{found}, and no peer had {missing['unavailable']:,} of them, such as {missing['examples'][0]}",
            Plan(
                "to fetch files larger than 4 MiB as well, start the node with --mirror",
                lost_files_of_any_set(sets, data_dir),
            ),
        )
    if missing["cache"] == "off":
        return good(name, f"{found}, because fetched_images_mib is 0")
    if missing["cache"] == "full":
        advice = (
            "the node fetches them on demand; to keep more, raise fetched_images_mib or free up disk "
            "space; to keep them all, start the node with --mirror"
        )
        return warning(name, f"{found}, and its cache is full", advice)
    return warning(
        name, found, "the node is fetching them from its peers; if the number does not decrease, add a peer"
    )
