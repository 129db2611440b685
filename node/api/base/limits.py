"""Defines the size, count and time limits of the HTTP API and the explorer.

All of them are local policy, not consensus. The limits of the peer protocol are in `node/wire/limits.py`.
"""

from typing import Final

from facechain.media.pixels.perceptual_hashing import (
    MATCH_DISTANCE,
    MATCH_FALSE_RATE_BOUND,
)
from facechain.node.settings.config import UPLOADED_IMAGES_MIB
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES

READER_THREADS: Final = 4
"""Number of threads in which the API reads the store, so that disk access does not block the event loop.

Visitors have this many, and so have authors.
"""

INDEX_WAIT_SECONDS: Final = 20.0
"""How long a request waits for blocks that are not indexed yet. It is less than a client waits for its answer."""
INDEX_RETRY_SECONDS: Final = 0.5

BLOCKS_PER_PAGE: Final = 20
BLOCKS_PER_PAGE_MAX: Final = 200

STAGES_PER_PAGE: Final = 20
STAGES_PER_PAGE_MAX: Final = 100
IMAGES_PER_PAGE: Final = 100
IMAGES_PER_PAGE_MAX: Final = 1_000
HASHES_LOOKED_UP_MAX: Final = 1_000
"""Maximum number of hashes in one `POST /v1/look-ups` request."""

GRANTS_MAX: Final = 1_000
"""Maximum number of grants that the API lists for one batch of encrypted images. The newest are listed.

A grant is a statement that gives one viewer the key to decrypt the batch.
"""

CLAIMS_MAX: Final = 100
"""Maximum number of registrations listed for one image, oldest first."""

WATERMARKED_BATCHES_MAX: Final = 32
"""Maximum number of image batches that are searched for the image to which a watermark refers.

A watermark normally refers to one batch. It matches several only by coincidence or through an attack.
"""

PROVENANCE_STEPS_MAX: Final = 64
"""Maximum number of statements followed when tracing an image's provenance."""

PHASH_MATCHES_DEFAULT: Final = 5
PHASH_MATCHES_MAX: Final = 50
PHASH_BITS: Final = 256
PHASHES_ASKED_MAX: Final = 32
"""Maximum number of perceptual hashes in one search for similar images.

A client sends several for one image: those of its mirrored, rotated and trimmed versions.
"""

MATCHES_DEFAULT: Final = 10
MATCHES_MAX: Final = 50
"""Maximum number of C2PA manifests returned when a client searches for them by watermark or fingerprint."""
SOFT_BINDING_CHARACTERS_MAX: Final = 4_096
"""Maximum length of the base64 watermark or fingerprint by which a client searches for C2PA manifests."""
FINGERPRINT_DISTANCE: Final = 32
"""Two images count as copies if their 256-bit perceptual hashes differ in at most this many bits.

This applies to hashes in the ISCC standard (International Standard Content Code). Among the 4,498,500 pairs
of 3,000 different faces from one generator, the nearest pair differed in 50 bits.
"""
MANIFESTS_PER_STEP: Final = 1_024
"""Maximum number of new image files scanned for C2PA manifests in one indexing step."""
MANIFESTS_SECONDS: Final = 10.0
"""Longest time that a search for C2PA manifests waits while newly stored image files are being indexed."""

UPLOADS_AT_ONCE: Final = 2
"""Maximum number of uploaded images that are decoded and examined at one time."""
UPLOAD_BYTES_HELD_MAX: Final = 128 << 20
"""Limit on the total size of uploaded images that are being examined or waiting to be."""
UPLOAD_WAIT_SECONDS: Final = 30.0
"""Seconds that an uploaded image may wait for its turn to be decoded. After that, the request fails with 503."""

BAN_SECONDS_MAX: Final = 10 * 365 * 86_400
"""Longest ban that the operator can impose: ten years."""

PROPOSALS_MAX: Final = 500
UPGRADE_REQUESTS_MAX: Final = 500
ROLE_ENTRIES_MAX: Final = 5_000
ENDORSED_BLOCKS_MAX: Final = 200
REGISTRATION_BLOCKS_MAX: Final = 256
"""How many of the newest blocks are searched for registrations that witnesses should vote for."""
BATCHES_BY_ROOT_MAX: Final = 100

BLOCK_COUNTS_KEPT: Final = 4_096
"""Maximum number of blocks whose statement, image and byte counts are cached for block listings."""

REQUESTS_MAX: Final = 256
"""Maximum number of requests handled at one time in each lane, excluding event streams. Further requests get 503."""

CONNECTIONS_MAX: Final = 1_024
"""Default limit on the number of open HTTP connections.

A running node normally calculates its own limit from the number of files that it may open.
"""

STATEMENTS_PER_REQUEST_MAX: Final = 256
"""Maximum number of statements in one `application/x-facechain-statements` request body."""

REGISTRATIONS_MAX: Final = 4
"""Maximum number of concurrent `POST /v1/images` requests, whose image decoding is CPU-intensive."""

CONFIRMATIONS_AWAITED_MAX: Final = 100
RECEIPT_WAIT_SECONDS: Final = 30.0
"""Longest time that a request may wait for an uploaded image's registration to get the requested confirmations."""

OBJECT_BYTES_MAX: Final = MAX_HTTP_BODY_BYTES
"""Default size limit of one uploaded image. The node's setting `max_image_mib` overrides it."""

OBJECTS_PER_REQUEST_MAX: Final = 16_384
"""Maximum number of image files that a client may upload in one `POST /v1/objects` request.

The usual limit on the body's size also applies.
"""

OBJECT_QUOTA_BYTES: Final = UPLOADED_IMAGES_MIB << 20
"""Default limit on the total size of uploaded images. The node's setting `uploaded_images_mib` overrides it."""

OBJECT_FREE_DISK_BYTES: Final = 512 << 20
"""Bytes of disk space reserved for the chain. An uploaded image is refused if it would leave less than this free."""

OBJECT_WARNING_SHARE: Final = 0.8
"""Fraction of the space for uploads at which the operator is warned that it is running out."""

TRANSFER_THREADS: Final = 8
"""Number of threads for storing and fetching image files.

They are separate from the threads that read the chain, because an S3 bucket may be slow.
"""

BUCKET_WRITES_AT_ONCE: Final = 8
"""Maximum number of files from one request that are written to an S3 bucket in parallel."""

READ_BODY_SECONDS: Final = 30.0
"""How long a request body may stall.

There is no time limit while the body keeps arriving (see `stall_limit`).
"""

CROWDED_BODY_BYTES: Final = 256 << 20
"""A lane counts as crowded while its request bodies total more than this many bytes.

It also counts as crowded while more than half of its request slots are taken.
"""
CROWDED_RATE_FACTOR: Final = 16
"""In a crowded lane, the minimum transfer rate for request bodies is multiplied by this factor.

This stops slow senders from tying up request slots and memory.
"""

DISCARD_SECONDS: Final = 30.0
"""Longest time that the node discards the body of a refused request, so that its sender can read the refusal."""
DISCARD_PAUSE_SECONDS: Final = 5.0
"""How long such a body may stall, or lag behind the minimum transfer rate of a crowded lane."""
DISCARD_EXTRA_BYTES: Final = 8 << 20
"""How far such a body may exceed the largest one that the node accepts, so that a 413 can be read too."""

UNFINISHED_STATEMENTS_MAX: Final = 16
"""Maximum number of partly uploaded statements in memory. A new one evicts the one idle for longest."""

WATCHED_RESPONSE_BYTES: Final = 2**16
"""A response above this size is aborted if the client reads it below the minimum transfer rate.

Such a response occupies the node's memory until it is sent.
"""

IDLE_SECONDS: Final = 20.0
"""Time allowed for a request line and its headers to arrive, on a new or a keep-alive connection."""

SHUTDOWN_SECONDS: Final = 3.0
"""Time allowed for running requests to finish when the node stops."""

EVENT_KEEPALIVE_SECONDS: Final = 15.0
"""Interval between keep-alive comments on an idle event stream, so that proxies do not close it."""

RETRY_AFTER_SECONDS: Final = 10
"""Value of the Retry-After header that clients get when this node is busy."""

DATA_SETS_PER_PAGE: Final = 20
DATA_SETS_PER_PAGE_MAX: Final = 100

FACES_PER_PAGE: Final = 60
"""Number of images on one explorer page of a block or batch."""


SEARCH_CHARACTERS_MAX: Final = 200

PHASH_MATCH_DISTANCE: Final = MATCH_DISTANCE
PHASH_FALSE_MATCH_BOUND: Final = MATCH_FALSE_RATE_BOUND
"""Upper bound, with 95% confidence, on the chance that the perceptual hashes of two different faces match."""
TABLES_KEPT_BYTES: Final = 48 * 2**20
"""Size limit of the cache of batches' tables. A larger table is made again for each request."""
SIZES_KEPT: Final = 8_192
"""Most parts of batches whose estimated download sizes are cached."""
