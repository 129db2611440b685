"""Reports the state of a running node's S3 bucket, for `facechain doctor` and `facechain node status`.

Both functions take the section `uploads` of the node's status.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from facechain.consensus.base.display import counted

from .doctor_findings import DoctorFinding, good, problem, warning


def examine_bucket(uploads: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    """Check that the bucket, if there is one, answers, sends its files, and has deleted the erased ones."""
    is_available = uploads.get("available", True)
    if not is_available:
        advice = "check the S3 server, the bucket and the AWS_* variables; node.log has the error"
        yield problem(
            "image store", "the bucket is not available, so images cannot be uploaded or served", advice
        )
    if not (bucket := uploads.get("bucket")):
        return
    if bucket["refuses_reads"]:
        advice = "allow the node to read objects (s3:GetObject); node.log has the error"
        yield problem("bucket reads", "the bucket refuses reads, so images cannot be served", advice)
    elif count := bucket["unreadable_files"]:
        advice = "restore objects that are archived, and check the permissions of the others; node.log has the error"
        yield warning("bucket reads", f"{counted(count, 'file')} in the bucket cannot be read", advice)
    yield from _deletions(bucket, is_available=is_available)
    yield from _versions(bucket)


def bucket_rows(uploads: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the row of `node status` on erasures, if any are outstanding."""
    bucket = uploads.get("bucket")
    count = bucket["deletions_pending"] + bucket["old_versions"] if bucket else 0
    return [("erasures", f"{count:,} outstanding in the bucket")] if count else []


def _deletions(bucket: Mapping[str, Any], *, is_available: bool) -> Iterator[DoctorFinding]:
    pending = bucket["deletions_pending"]
    if failed := bucket["deletions_failed"]:
        yield problem(
            "erasures",
            f"the bucket has failed or refused to delete {counted(failed, 'erased file')}",
            "allow the node to delete objects (s3:DeleteObject), and lift any lock on them; node.log has the error, "
            "and the node keeps trying",
        )
    elif pending and not is_available:
        found = f"the bucket still has {counted(pending, 'erased file')}"
        yield warning("erasures", found, "make the bucket available, and the node will delete them")
    elif pending:
        yield good("erasures", f"the node is deleting {counted(pending, 'erased file')} from the bucket")


def _versions(bucket: Mapping[str, Any]) -> Iterator[DoctorFinding]:
    if count := bucket["old_versions"]:
        yield warning(
            "old versions",
            f"the bucket keeps old versions, so erased files remain readable in it ({count:,} now)",
            "add a lifecycle rule with NoncurrentVersionExpiration for the node's prefix, and allow the node to "
            "list versions (s3:ListBucketVersions) so that it sees them expire",
        )
    elif bucket["keeps_versions"]:
        found = "the bucket keeps old versions, so erased files remain until a lifecycle rule expires them"
        yield good("old versions", found)
