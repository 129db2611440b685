"""Every limit of the HTTP API and the explorer that is not one of the wire's (`node/wire/limits.py`).

Owns numbers only; all of them are this node's policy.
"""

from __future__ import annotations

from typing import Final

from ....media.pixels.perceptual import MATCH_DISTANCE, MATCH_FALSE_RATE_BOUND, MATCH_PAIRS_MEASURED
from ...settings.config import UPLOADED_IMAGES_MIB
from ...wire.limits import MAX_HTTP_BODY_BYTES

READER_THREADS: Final = 4
"""Threads in which the API reads the store, so that the event loop never waits for a disk."""

BLOCKS_PER_PAGE: Final = 20
BLOCKS_PER_PAGE_MAX: Final = 200

STAGES_PER_PAGE: Final = 20
STAGES_PER_PAGE_MAX: Final = 100
IMAGES_PER_PAGE: Final = 100
IMAGES_PER_PAGE_MAX: Final = 1_000
HASHES_LOOKED_UP_MAX: Final = 1_000
"""Hashes in one `POST /v1/look-ups`."""

GRANTS_MAX: Final = 1_000
"""Grants of one batch that one answer lists, the newest."""

CLAIMS_MAX: Final = 100
"""Registrations of one image that one answer lists, oldest first."""

WATERMARKED_BATCHES_MAX: Final = 32
"""Batches in which the picture of one watermark is looked for. More than one is an accident, or somebody's intention."""

TRAIL_STEPS_MAX: Final = 64
"""Statements that one trail follows."""

LOOKS_FOUND_DEFAULT: Final = 5
LOOKS_FOUND_MAX: Final = 50
LOOK_BITS: Final = 256
LOOKS_ASKED_MAX: Final = 32
"""Perceptual hashes in one search: the readings of one picture."""
LOOKS_SCANNED_MAX: Final = 2_000_000
"""Where the search of a node of commit a9bab1c stops. This node searches all."""

MATCHES_DEFAULT: Final = 10
MATCHES_MAX: Final = 50
"""Manifests that one answer to a soft binding names."""
SOFT_BINDING_CHARACTERS_MAX: Final = 4_096
"""Of a soft binding's value in base64."""
FINGERPRINT_DISTANCE: Final = 32
"""Differing bits of 256 up to which a picture's ISCC fingerprint is that of another copy. Among 4,498,500 pairs of 3,000
different faces of one generator the nearest had 50."""
MANIFESTS_PER_STEP: Final = 1_024
"""Images that are looked into for manifests at a time."""
MANIFESTS_SECONDS: Final = 10.0
"""How long a question waits for that, when many images are new."""

UPLOADS_AT_ONCE: Final = 2
"""Uploaded images that are decoded and examined at a time."""
UPLOAD_BYTES_HELD_MAX: Final = 128 << 20
"""Of all uploaded images that are being examined or wait for it."""
UPLOAD_WAIT_SECONDS: Final = 30.0
"""How long an uploaded image waits for its turn."""
WATERMARK_TURN_SECONDS: Final = UPLOAD_WAIT_SECONDS
"""The earlier name of `UPLOAD_WAIT_SECONDS`."""

BAN_SECONDS_MAX: Final = 10 * 365 * 86_400
"""Longest ban: ten years."""

PROPOSALS_MAX: Final = 500
UPGRADE_REQUESTS_MAX: Final = 500
ROLE_ENTRIES_MAX: Final = 5_000
ENDORSED_BLOCKS_MAX: Final = 200
BATCHES_BY_ROOT_MAX: Final = 100

BLOCK_COUNTS_KEPT: Final = 4_096
"""Blocks whose counts (statements, images, bytes) are remembered, so that a list need not decode their bodies."""

REQUESTS_MAX: Final = 256
"""Requests under way at a time, event streams not counted; more are sent away with 503."""

CONNECTIONS_MAX: Final = 1_024
"""Open connections at a time, where nobody says how many files this process may open."""

STATEMENTS_PER_REQUEST_MAX: Final = 256
"""Statements in one `application/x-facechain-statements` body."""

REGISTRATIONS_MAX: Final = 4
"""Batches that are made of received pictures at a time: reading them takes the processor."""

CONFIRMATIONS_AWAITED_MAX: Final = 100
RECEIPT_WAIT_SECONDS: Final = 30.0
"""How long a request for the receipt of a marked image waits for its confirmations."""

OBJECT_BYTES_MAX: Final = MAX_HTTP_BODY_BYTES
"""One uploaded image, unless `max_image_mib` is set."""

OBJECTS_PER_REQUEST_MAX: Final = 16_384
"""Images of one `POST /v1/objects`; its body has the same limit as every other."""

OBJECT_QUOTA_BYTES: Final = UPLOADED_IMAGES_MIB << 20
"""All uploaded images, unless `uploaded_images_mib` is set."""

OBJECT_FREE_DISK_BYTES: Final = 512 << 20
"""What uploads leave of the disk for the chain. Fetched images leave more, so they give way first."""

OBJECT_WARNING_SHARE: Final = 0.8
"""Of the space for uploads, from which the operator is warned."""

TRANSFER_THREADS: Final = 8
"""Uploads and downloads that are worked on at a time, apart from all other work: a bucket may be slow."""

BUCKET_WRITES_AT_ONCE: Final = 8
"""Files of one request that are on their way to a bucket."""

READ_BODY_SECONDS: Final = 30.0
"""For the whole body of a request to arrive."""

IDLE_SECONDS: Final = 20.0
"""For a request line and its headers to arrive, on a new or a kept connection."""

SHUTDOWN_SECONDS: Final = 3.0
"""For requests under way to end when the node stops."""

EVENT_KEEPALIVE_SECONDS: Final = 15.0
"""Between two comments on a silent event stream, so that proxies keep it open."""

RETRY_AFTER_SECONDS: Final = 10
"""For clients that were sent away because this node is busy."""

FACES_PER_PAGE: Final = 60
"""Faces on one page of a block or batch."""

NEWEST_FACES: Final = 18
"""Faces that the first page shows."""

SEARCH_CHARACTERS_MAX: Final = 200
IMAGE_PREVIEW_BYTES_MAX: Final = 512 << 10
"""Was the largest uploaded image that the audit page showed back; it shows a small copy of every one."""

LOOK_MATCH_DISTANCE: Final = MATCH_DISTANCE
LOOK_PAIRS_MEASURED: Final = MATCH_PAIRS_MEASURED
LOOK_FALSE_MATCH_BOUND: Final = MATCH_FALSE_RATE_BOUND
"""When an image is called an altered copy, and how often that is wrong; chosen in `media/pixels/perceptual.py`."""
