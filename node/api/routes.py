"""Lists every API route with its handler, access level and description.

Both the server and the OpenAPI document are built from this table, so they cannot disagree.
"""

import re
from typing import Final

from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX
from facechain.media.formats.identification import FORMATS
from facechain.node.api.base.limits import (
    BAN_SECONDS_MAX,
    BLOCKS_PER_PAGE_MAX,
    DATA_SETS_PER_PAGE_MAX,
    HASHES_LOOKED_UP_MAX,
    IMAGES_PER_PAGE_MAX,
    PHASH_BITS,
    PHASH_MATCHES_MAX,
    SEARCH_CHARACTERS_MAX,
    STAGES_PER_PAGE_MAX,
)
from facechain.node.api.base.route_types import Access, Handler, Query, Route
from facechain.node.api.handlers.batch_downloads import get_batch_proof, get_batch_table, get_batch_zip
from facechain.node.api.handlers.data_set_handlers import PREFIX, get_batch_ids, get_data_sets
from facechain.node.api.handlers.detection import post_detect
from facechain.node.api.handlers.event_stream import get_events
from facechain.node.api.handlers.upload_policy import post_references
from facechain.node.api.views.batch_listings import STEPS
from facechain.node.wire.limits import BAN_SECONDS

from .handlers import attachments, faces, uploaded_pieces
from .handlers import batch_listing_handlers as registry
from .handlers import bulk_transfers as many
from .handlers import c2pa_manifest_search as bindings
from .handlers import mark_and_register_upload as marked
from .handlers import peer_handlers as peers
from .handlers import proof_handlers as proofs
from .handlers import read_handlers as read
from .handlers import register_images as images
from .handlers import write_handlers as write

MATCHES: Final = Query(name="maxResults", about="maximum number of results", minimum=1, maximum=2**31)
ONE_HASH: Final = "^[0-9a-fA-F]{64}$"
HASH: Final = {"type": "string", "pattern": ONE_HASH}
ALGORITHM: Final = f"^({'|'.join(map(re.escape, bindings.ALGORITHMS))})$"
BOUND: Final = "^(IQ[c-f][0-9A-Za-z+/]{43}|Mio[wx](M[DT][AE][wx]){22}M[AQ])(==)?$"
"""Regular expression, for the OpenAPI document, of the base64 values by which C2PA manifests can be searched.

It matches two kinds of value. One is a 256-bit image fingerprint in the ISCC standard (ISO 24138). The other
is a 68-bit payload of Adobe's TrustMark watermark, in its schema 2. The node itself is more lenient: it also
accepts other TrustMark schemas, and an image fingerprint combined with other ISCC fingerprints.
"""
JSON: Final = "application/json"
OCTETS: Final = "application/octet-stream"


def _get(path: str, handler: Handler, summary: str, **fields: object) -> Route:
    return Route(method="GET", path=path, handler=handler, summary=summary, **fields)  # type: ignore[arg-type]


ROUTES: Final[tuple[Route, ...]] = (
    _get("/v1/status", read.get_status, "The node's status: network, tip, sync progress, mempool and mining"),
    _get("/v1/params", read.get_params, "Consensus parameters"),
    _get(
        "/v1/genesis", read.get_genesis, "The genesis file, in binary form or as JSON", answers=(JSON, OCTETS)
    ),
    _get("/v1/accounts/{key}", read.get_account, "Roles and sequence numbers of a public key"),
    _get(
        "/v1/accounts/{key}/statements",
        read.get_account_statements,
        "What a key has signed, oldest first; repeat with the parameters in `next` until it is null",
        query=(
            Query(name="since", about="first block to search", maximum=2**63 - 1),
            Query(name="index", about="first position in that block", maximum=2**63 - 1),
        ),
    ),
    _get(
        "/v1/roles",
        read.get_roles,
        "Current and former holders of each role",
        query=(
            Query(
                name="height",
                about="height at which to evaluate the roles; default: the next block",
                maximum=2**63 - 1,
            ),
        ),
    ),
    _get(
        "/v1/proposals",
        read.get_proposals,
        "Role proposals and their approvals",
        query=(Query(name="id", about="only the proposal with this id", pattern=ONE_HASH),),
    ),
    _get("/v1/checkpoint", read.get_checkpoint, "The highest checkpoint that reached the quorum"),
    _get(
        "/v1/checkpoints",
        read.get_checkpoints,
        "Blocks that administrators have signed for a checkpoint, highest first",
        query=(
            Query(name="first", about="lowest height; default: the highest checkpoint's", maximum=2**63 - 1),
            Query(
                name="at",
                about="comma-separated heights whose block hashes to include",
                pattern="^([0-9]{1,18}(,[0-9]{1,18}){0,199})?$",
            ),
        ),
    ),
    _get("/v1/upgrade", read.get_upgrade, "Protocol versions: active, supported, scheduled and requested"),
    _get(
        "/v1/blocks",
        read.get_blocks,
        "Block summaries, newest first",
        query=(
            Query(name="before", about="only blocks below this height", maximum=2**63 - 1),
            Query(name="limit", about="maximum number of results", minimum=1, maximum=BLOCKS_PER_PAGE_MAX),
        ),
    ),
    _get("/v1/blocks/{block}", read.get_block, "One block by height or hash", errors=(404,)),
    _get(
        "/v1/headers/{hash}",
        read.get_header,
        "Header and signature of any known block (224 bytes)",
        answers=(OCTETS,),
        errors=(404,),
    ),
    _get(
        "/v1/statements/{id}/withdrawals",
        read.get_statement_withdrawals,
        "Up to four withdrawals that apply to a batch or stage, and its last reinstatement",
        query=(Query(name="record", about="look up this image of the batch instead", maximum=2**32 - 1),),
        errors=(404,),
    ),
    _get(
        "/v1/statements/{id}/stale-withdrawals",
        read.get_stale_withdrawals,
        "Withdrawals and erasure requests for a batch or stage in recent stale blocks",
    ),
    _get(
        "/v1/statements/{id}",
        read.get_statement,
        "A statement, its receipt and confirmations; binary if the request accepts application/octet-stream",
        answers=(JSON, OCTETS),
        errors=(404,),
    ),
    _get(
        "/v1/datasets",
        get_data_sets,
        "The published data sets, newest first",
        query=(
            Query(
                name="q",
                about="words that must all appear in the title or in the name of the model or author; accents are ignored",
                pattern=f"^.{{0,{SEARCH_CHARACTERS_MAX}}}$",
            ),
            Query(name="before", about="`next_before` from the previous page", maximum=2**63 - 1),
            Query(name="limit", about="maximum number of results", minimum=1, maximum=DATA_SETS_PER_PAGE_MAX),
        ),
    ),
    _get(
        "/v1/batch-ids",
        get_batch_ids,
        "The ids of batches, parts and groups that start with the given digits",
        query=(Query(name="prefix", about="at least 12 hex digits", pattern=PREFIX, required=True),),
        errors=(400,),
    ),
    _get(
        "/v1/batches/by-root/{author}/{root}",
        read.get_batches_by_root,
        "Ids of an author's batches with the given records root",
    ),
    _get(
        "/v1/batches/{id}/images",
        registry.get_batch_images,
        "The images of a batch",
        query=(
            Query(name="first", about="index of the first image, from 0", maximum=2**63 - 1),
            Query(name="limit", about="maximum number of results", minimum=1, maximum=IMAGES_PER_PAGE_MAX),
            Query(name="cluster", about="only images in this cluster", maximum=registry.CLUSTER_MAX),
        ),
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/clusters",
        registry.get_batch_clusters,
        "How many images of a batch are in each cluster",
        errors=(404,),
    ),
    _get(
        faces.PATH,
        faces.get_face,
        "An image from a published batch, selected by a string that gives the same result on every node",
        query=faces.PARAMETERS,
        answers=("image/*",),
        headers=faces.HEADERS,
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/parts",
        registry.get_batch_parts,
        "The ids of all parts of a batch in order, by the id of a part or of the group",
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/withdrawals",
        registry.get_batch_withdrawals,
        "The indices of a batch's withdrawn and erased images",
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/versions",
        registry.get_batch_versions,
        "The earlier and later versions of a batch, by the id of a part or of the group",
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/losses",
        registry.get_batch_losses,
        "The author's other batches that would lose images if this part were withdrawn or erased",
        query=(
            Query(
                name="action",
                about="`withdraw` (the default) or `erase`",
                pattern="^(withdraw|erase)$",
            ),
            Query(name="record", about="consider only this image of the part", maximum=2**32 - 1),
        ),
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/dataset.zip",
        get_batch_zip,
        "A published batch as a zip, with the files that `facechain fetch` writes",
        answers=("application/zip",),
        errors=(403, 404, 410),
    ),
    _get(
        "/v1/batches/{id}/metadata.jsonl",
        get_batch_table,
        "The label table from a published batch's zip",
        answers=("application/jsonl",),
        errors=(403, 404, 410),
    ),
    _get(
        "/v1/batches/{id}/batch.fcproof",
        get_batch_proof,
        "The proof file of a whole batch",
        answers=(OCTETS,),
        errors=(404,),
    ),
    _get(
        "/v1/batches/{id}/labels",
        attachments.get_batch_labels,
        "The labels file that a batch's author has published, if it was uploaded to this node",
        answers=(OCTETS,),
        errors=(404, 410),
    ),
    Route(
        method="PUT",
        path="/v1/batches/{id}/labels",
        handler=attachments.put_batch_labels,
        summary="Upload the labels file recorded in the clustering stage of a registered or pending batch",
        access=Access.WRITE,
        takes=(OCTETS,),
        statuses=(200, 201),
        errors=(403, 404, 408, 410, 413, 422, 507),
    ),
    _get(
        "/v1/batches/{id}/attachments/{hash}",
        attachments.get_attachment,
        "A batch's file list or one of its attachments, if it was uploaded to this node",
        query=(
            Query(
                name="offset",
                about="return at most 4 MiB, starting at this byte",
                maximum=ATTACHMENT_BYTES_MAX,
            ),
        ),
        answers=(OCTETS,),
        errors=(403, 404, 410),
    ),
    Route(
        method="PUT",
        path="/v1/batches/{id}/attachments/{hash}",
        handler=attachments.put_attachment,
        summary="Upload a batch's file list or one of its attachments, or a piece of it",
        access=Access.WRITE,
        query=(
            Query(name="offset", about="offset of the piece; default: 0", maximum=ATTACHMENT_BYTES_MAX),
            Query(
                name="size",
                about="size of the whole file; default: the size of the body",
                maximum=ATTACHMENT_BYTES_MAX,
            ),
        ),
        takes=(OCTETS,),
        errors=(403, 404, 408, 409, 410, 413, 422, 507),
    ),
    Route(
        method="POST",
        path="/v1/batches/{id}/attachments",
        handler=attachments.post_attachments,
        summary="Upload up to 1,024 attachments of up to 4 MiB, each preceded by its length as u32",
        access=Access.WRITE,
        takes=(OCTETS,),
        errors=(404, 408, 410, 413, 422, 507),
    ),
    Route(
        method="POST",
        path="/v1/batches/{id}/attachments/missing",
        handler=attachments.post_missing_attachments,
        summary="Check which of up to 1,024 attachments (each a 32-byte hash and a u64 size) still need to be uploaded",
        access=Access.WRITE,
        takes=(OCTETS,),
        errors=(404, 408, 410, 413, 422, 507),
    ),
    Route(
        method="POST",
        path="/v1/batches/{id}/attachments/download",
        handler=attachments.post_download_attachments,
        summary="Download up to 1,024 attachments by their 32-byte hashes; each file is preceded by its length as u32",
        answers=(OCTETS,),
        takes=(OCTETS,),
        errors=(404, 408, 410, 413, 415),
    ),
    _get(
        "/v1/batches/{id}/grants",
        registry.get_batch_grants,
        "The viewers of a private batch, each with the batch's key encrypted for them",
        errors=(404,),
    ),
    Route(
        method="POST",
        path="/v1/look-ups",
        handler=registry.post_look_ups,
        summary="The registration status of up to 1,000 images, by their hashes",
        query=(
            Query(
                name="brief",
                about="whether to leave out the unregistered hashes after the first, unless they are attached",
                pattern="^(true|false)$",
            ),
        ),
        takes=(JSON,),
        fields={"hashes": {"type": "array", "minItems": 1, "maxItems": HASHES_LOOKED_UP_MAX, "items": HASH}},
        errors=(408, 413, 415),
    ),
    _get(
        "/v1/images/{hash}",
        read.get_image,
        "Every registration of a pixel hash or file hash, oldest first",
        query=(Query(name="file_only", about="whether to ignore pixel hashes", pattern="^(true|false)$"),),
        errors=(404,),
    ),
    _get(
        "/v1/looks/{look}",
        read.get_looks,
        "Registered images nearest to a perceptual hash",
        query=(
            Query(name="max_distance", about="maximum Hamming distance in bits", maximum=PHASH_BITS),
            Query(name="limit", about="maximum number of results", minimum=1, maximum=PHASH_MATCHES_MAX),
            Query(
                name="also",
                about="additional perceptual hashes of the same image, comma-separated",
                pattern="^([0-9a-fA-F]{64}(,[0-9a-fA-F]{64}){0,30})?$",
            ),
            Query(
                name="also_distance",
                about="maximum distance for the hashes in `also`; default: `max_distance`",
                maximum=PHASH_BITS,
            ),
        ),
    ),
    _get(
        "/v1/watermarks/{code}",
        read.get_watermark,
        "The registrations that a watermark refers to, oldest first",
    ),
    _get("/v1/seeds/{hash}", read.get_seed, "The batches that were made from one seed"),
    _get(
        "/v1/evidence/{hash}",
        read.get_evidence,
        "A self-contained proof of one registration, to be checked offline",
        query=(
            Query(name="claim", about="index of the registration, where 0 is the oldest", maximum=2**31),
            Query(
                name="version",
                about="2 or more for a proof with the checkpoint chain; 1 for a version 1 file, which new networks refuse",
                minimum=1,
                maximum=2**31,
            ),
        ),
        answers=(OCTETS,),
        errors=(404, 409),
    ),
    Route(
        method="POST",
        path="/v1/evidence",
        handler=proofs.post_evidence,
        summary="The proofs of all registrations of up to 64 hashes, as a MessagePack array of arrays",
        query=(
            Query(
                name="pieces",
                about="whether to send what the proofs share only once",
                pattern="^(true|false)$",
            ),
        ),
        answers=(OCTETS,),
        takes=(OCTETS,),
        errors=(408, 413, 415),
    ),
    _get(
        "/v1/absence/{hash}",
        read.get_absence,
        "A self-contained proof that no image with the given pixel hash is registered, to be checked offline",
        answers=(OCTETS,),
        errors=(409, 503),
    ),
    _get(
        "/v1/proofs/roles/{role}/{key}",
        proofs.get_role_proof,
        "The proof of a key's role at every height, to be checked offline",
        answers=(OCTETS,),
        errors=(404,),
    ),
    _get(
        "/v1/proofs/checkpoints",
        proofs.get_checkpoint_proofs,
        "The checkpoint chain from the genesis block: an array of a proof file's fields 14 and 3",
        query=(
            Query(
                name="height",
                about="also prove the block at this height under the newest checkpoint, and send the genesis and the tip",
                maximum=2**63 - 1,
            ),
        ),
        answers=(OCTETS,),
        errors=(503,),
    ),
    _get(
        "/v1/proofs/headers",
        proofs.get_header_proofs,
        "Headers with proof that their signers could mine, for light clients",
        query=(
            Query(name="first", about="height of the first header; default: 1", minimum=1, maximum=2**63 - 1),
            Query(
                name="limit", about="maximum number of results", minimum=1, maximum=proofs.HEADERS_PROVEN_MAX
            ),
        ),
        answers=(OCTETS,),
        errors=(404,),
    ),
    _get(
        "/v1/stages",
        registry.get_stages,
        "Batches, models and the other stages, newest first",
        query=(
            Query(name="step", about="only entries of this type", pattern=f"^({'|'.join(STEPS)})$"),
            Query(name="author", about="only entries signed by this key", pattern=ONE_HASH),
            Query(name="before", about="only entries below this height", maximum=2**63 - 1),
            Query(name="limit", about="maximum number of results", minimum=1, maximum=STAGES_PER_PAGE_MAX),
        ),
    ),
    _get(
        "/v1/stages/{id}/trail",
        read.get_trail,
        "The provenance of a batch or stage",
        errors=(404,),
    ),
    _get(
        "/v1/equivocations",
        read.get_equivocations,
        "Keys that signed two conflicting blocks or statements, with evidence",
    ),
    _get("/v1/peers", peers.get_peers, "Connected peers, and those that the operator added"),
    Route(
        method="POST",
        path="/v1/peers",
        handler=peers.post_peer,
        summary="Add a peer to stay connected to",
        access=Access.ADMIN,
        takes=(JSON,),
        fields={"peer": {"type": "string", "description": "HOST:PORT"}},
        statuses=(200, 201),
        errors=(403, 408, 409, 413, 415),
    ),
    Route(
        method="DELETE",
        path="/v1/peers",
        handler=peers.delete_peer,
        summary="Remove an added peer and disconnect from it",
        access=Access.ADMIN,
        query=(Query(name="peer", about="HOST:PORT, as GET /v1/peers lists it"),),
        errors=(403, 404),
    ),
    _get("/v1/bans", peers.get_bans, "Bans, with their reasons and end times"),
    Route(
        method="POST",
        path="/v1/bans",
        handler=peers.post_ban,
        summary="Ban a node key, an address or a network",
        access=Access.ADMIN,
        takes=(JSON,),
        fields={
            "peer": {"type": "string"},
            "seconds": {"type": "integer", "minimum": 1, "maximum": BAN_SECONDS_MAX, "default": BAN_SECONDS},
            "reason": {"type": "string", "default": peers.DEFAULT_REASON},
        },
        statuses=(201,),
        errors=(403, 408, 413, 415),
    ),
    Route(
        method="DELETE",
        path="/v1/bans",
        handler=peers.delete_ban,
        summary="Lift a ban",
        access=Access.ADMIN,
        query=(Query(name="peer", about="node key, address or network of the ban"),),
        errors=(403, 404),
    ),
    Route(
        method="POST",
        path="/v1/statements",
        handler=write.post_statements,
        summary="Submit one statement, or up to 256 as a canonical MessagePack array",
        access=Access.WRITE,
        query=(
            Query(
                name="uploaded",
                about="with an empty body: the id of a statement that was uploaded in pieces",
                pattern="^[0-9a-f]{64}$",
            ),
        ),
        takes=(write.ONE, write.MANY),
        statuses=(200, 202, 207),
        errors=(403, 408, 409, 413, 415, 422, 429, 503),
    ),
    Route(
        method="PUT",
        path="/v1/statements/{id}",
        handler=uploaded_pieces.put_statement_piece,
        summary="Upload a statement in pieces, for use on unreliable connections",
        access=Access.WRITE,
        query=(Query(name="offset", about="offset of the piece; default: 0", maximum=ATTACHMENT_BYTES_MAX),),
        takes=(OCTETS,),
        errors=(408, 409, 413),
    ),
    Route(
        method="POST",
        path="/v1/images",
        handler=images.post_images,
        summary="Register an image, or the images in a zip archive, under the token's key",
        access=Access.WRITE,
        signs=True,
        query=(images.DISCLOSE, images.YES),
        takes=images.TAKEN,
        statuses=(200, 202),
        errors=(403, 408, 409, 413, 415, 422, 429),
    ),
    Route(
        method="POST",
        path=marked.PATH,
        handler=marked.post_marked_images,
        summary="Mark an image, register it under the token's key, and return the marked file",
        access=Access.WRITE,
        signs=True,
        query=marked.PARAMETERS,
        takes=marked.TAKEN,
        answers=("image/*",),
        request_headers=(marked.IDEMPOTENCY_KEY,),
        headers=marked.HEADERS,
        errors=(403, 408, 413, 415, 422, 429, 501),
    ),
    _get(
        f"{marked.PATH}/{{hash}}",
        marked.get_marked_image,
        "The receipt of an image that was marked with the token's key, by its file hash",
        access=Access.WRITE,
        signs=True,
        query=(marked.WAIT,),
        errors=(403, 404, 501),
    ),
    _get(
        "/v1/objects/{hash}",
        read.get_object,
        "An image by file hash, fetched from peers if this node does not have it",
        answers=(*dict.fromkeys(kind.media_type for kind in FORMATS), OCTETS),
        errors=(404,),
    ),
    Route(
        method="PUT",
        path="/v1/objects/{hash}",
        handler=write.put_object,
        summary="Upload an image of a registered or pending batch, encrypted if the batch is private",
        access=Access.WRITE,
        query=(
            Query(name="offset", about="with `size`: offset of the piece", maximum=ATTACHMENT_BYTES_MAX),
            Query(name="size", about="with `offset`: size of the whole file", maximum=ATTACHMENT_BYTES_MAX),
        ),
        takes=(OCTETS,),
        statuses=(200, 201),
        errors=(403, 404, 408, 409, 410, 413, 422, 507),
    ),
    Route(
        method="POST",
        path="/v1/objects",
        handler=many.post_objects,
        summary="Upload multiple images from public batches, each preceded by its length as u32",
        access=Access.WRITE,
        takes=(OCTETS,),
        errors=(403, 404, 408, 410, 413, 422, 507),
    ),
    Route(
        method="POST",
        path="/v1/objects/missing",
        handler=many.post_missing_objects,
        summary="Check which images this node is missing, by their 32-byte file hashes",
        access=Access.WRITE,
        answers=(OCTETS,),
        takes=(OCTETS,),
        errors=(404, 408, 413),
    ),
    Route(
        method="POST",
        path="/v1/objects/download",
        handler=many.post_download_objects,
        summary="Download up to 256 stored images by their 32-byte file hashes; each file is preceded by its length as u32",
        answers=(OCTETS,),
        takes=(OCTETS,),
        errors=(408, 413, 415),
    ),
    Route(
        method="POST",
        path="/v1/references",
        handler=post_references,
        summary="Upload small copies of the signer's unpublished images, to confirm matches",
        access=Access.WRITE,
        takes=(OCTETS,),
        errors=(408, 413, 507),
    ),
    _get(
        "/v1/services/supportedAlgorithms",
        bindings.get_algorithms,
        "Supported soft binding algorithms (C2PA)",
    ),
    _get(
        "/v1/matches/byBinding",
        bindings.get_matches_by_binding,
        "Names of the manifests with a soft binding (C2PA)",
        query=(
            Query(
                name="alg",
                about="a name from C2PA's list of soft binding algorithms",
                pattern=ALGORITHM,
                required=True,
            ),
            Query(name="value", about="the soft binding, in base64", pattern=BOUND, required=True),
            MATCHES,
        ),
        errors=(400, 404),
    ),
    Route(
        method="POST",
        path="/v1/matches/byBinding",
        handler=bindings.post_matches_by_binding,
        summary="Names of the manifests with a soft binding given in the body (C2PA)",
        query=(MATCHES,),
        takes=(JSON,),
        fields={
            "alg": {"type": "string", "pattern": ALGORITHM},
            "value": {"type": "string", "pattern": BOUND},
        },
        errors=(404, 408, 413, 415),
    ),
    Route(
        method="POST",
        path="/v1/detect",
        handler=post_detect,
        summary="Whether an image is marked or registered as AI-generated, and who says so",
        takes=("image/*", OCTETS),
        errors=(408, 413),
    ),
    Route(
        method="POST",
        path="/v1/matches/byContent",
        handler=bindings.post_matches_by_content,
        summary="Names of the manifests of registered images that match an uploaded image (C2PA)",
        query=(
            Query(name="alg", about="as for byBinding", pattern=ALGORITHM),
            MATCHES,
            Query(name="hintAlg", about="name of an additional soft binding to look for"),
            Query(name="hintValue", about="its value in base64"),
        ),
        takes=("image/*",),
        errors=(404, 408, 413, 415),
    ),
    _get(
        "/v1/manifests/{manifestId}",
        bindings.get_manifest,
        "The manifest store of a registered image, by the name of its newest manifest (C2PA)",
        query=(
            Query(
                name="returnActiveManifest",
                about="whether to return only the newest manifest",
                pattern="^(true|false)$",
            ),
        ),
        answers=(bindings.MANIFEST,),
        errors=(404,),
    ),
    _get(
        "/v1/events",
        get_events,
        "Server-sent events: new tips, receipts and alarms",
        query=(Query(name="statement", about="only receipts for this statement id", pattern=ONE_HASH),),
        answers=("text/event-stream",),
        errors=(503,),
    ),
    _get("/metrics", read.get_metrics, "Prometheus metrics", answers=("text/plain",)),
    _get(
        "/healthz",
        read.get_health,
        "Whether the node can read its chain and write to it",
        access=Access.OPEN,
        errors=(503,),
    ),
)
"""Every route of the API except `/openapi.json`, which is generated from this table."""
