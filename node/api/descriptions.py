"""Holds the prose of the OpenAPI document: what each route does, and what fields and error codes mean.

The texts are CommonMark. `openapi` joins them with the table of routes and the response schemas, and the manual's
reference of the routes is generated from the result. They must make sense without the manual.
"""

from collections.abc import Mapping
from typing import Final

_NEXT_PAGE: Final = "For the next page, pass `next_before` as `before`."

OPERATIONS: Final[Mapping[str, str]] = {
    "get_account": "The roles are those that apply to the next block. `quota` is the key's remaining daily quota, "
    "counting its statements in the mempool. It is null if the network has no quota.",
    "get_roles": "Lists every role that was ever granted, with its height intervals and the key's name. "
    "`held` refers to the next block, or to the block at `height`.",
    "get_proposals": "Open proposals come first, and `pending` lists those in the mempool. Do not approve a proposal "
    "that is `disputed` or has `reported_stolen_in` set, because it may have been signed with a stolen key. "
    "Reinstatements with the same `targets_hash` would undo the same withdrawals.",
    "get_account_statements": "`pending_rotation` is the new key, if a statement in the mempool transfers this key's "
    "roles.",
    "get_checkpoints": "Lists up to 200 blocks, down to the current checkpoint or to the height `first`. "
    "`truncated` says whether there are more blocks. "
    "`registrations` lists the heights of the blocks, among the last 256, that register images and are not yet final.",
    "get_upgrade": "`requests` lists the upgrade requests made since the last decision.",
    "get_blocks": _NEXT_PAGE,
    "get_data_sets": "Lists the published batches whose parts are all on the chain, 20 per page by default. Any author "
    "can use any `title`, so always show the author next to it. `download_bytes` is estimated from a sample. `width` "
    "and `height_pixels` are null if the images differ in size. `removed_images` counts the images that were withdrawn "
    "or erased. `available_images` is the number of images in the zip, and `left_out` counts the others by cause. "
    "`version` is null for a batch with no predecessor, file list or published model. `replaced_by` is the id of the "
    "batch's newest version. A `pruned` batch must be fetched from another node. A word in `q` can also be a prefix of "
    "an id or an author's key, if it has at least 12 digits. `truncated` is true while the node is indexing its chain. "
    "Until indexing has finished, the page and `total` cover only the newest blocks, and there is no next page. "
    + _NEXT_PAGE,
    "get_batch_versions": "Both lists are ordered oldest first and contain at most 100 versions. `later` includes only "
    "versions that were signed by the same key or its successor and have not been withdrawn, disputed or completely "
    "erased. Versions that the operator has hidden are left out of the lists, but still count for `replaced`.",
    "get_batch_losses": "A batch in the mempool has one entry per part, and `waits_to_replace` says whether that part "
    "declares this batch as its predecessor.",
    "get_batch_withdrawals": "Includes the images that were removed through another batch. The batch may be in the "
    "mempool.",
    "get_batch_ids": "Returns at most 8 ids, and sets `truncated` if there are more. The mempool is searched only if "
    "nothing on the chain matches. If no id matches, `pixel_hashes` lists up to 8 matching pixel hashes of registered "
    "images.",
    "get_batches_by_root": "Includes the batches in the mempool, so you can use this route to find out whether a batch has "
    "already been submitted. Returns at most 100 ids, and sets `truncated` if there are more.",
    "get_batch_images": "Lists the images in order, 100 by default. For the next page, pass `next_first` as `first`.",
    "get_face": "`id` is the id of any part or of the group, and `text` is the rest of the path. Without `size` and "
    "`border`, the response contains the registered pixels. If the image is withdrawn or erased, the same text selects "
    "a different image, although caches may keep the old one for a day. If this node hides the file or does not have "
    "it, the response is 404 `object-not-available`. Cross-origin requests are allowed, unless reads require a token.",
    "get_batch_grants": "Lists the newest 1,000 grants, oldest first. `truncated` says whether there are more.",
    "get_image": "Pixel hashes are tried first. Several keys can register the same image, and the response lists at "
    "most 100 of these claims. The error `not-registered` also has a `result`: `not-found`, or `cannot-tell` if this "
    "node may not know all registrations. The error's `reasons` explain why, and `searched` gives the network, the height and "
    "the time. In a claim, `attestations_truncated` and `measurements_truncated` mean that some attestations or "
    "measurements of the model were left out of the response and the image's proof.",
    "get_looks": "Searches the public batches that include perceptual hashes, by the Hamming distance of the 256-bit "
    "hash, and returns 5 results by default. A hash within 48 bits is only a candidate, not yet a match. Use `also` to "
    "pass the hashes of the query transforms, which `facechain.media.pixels.query_transforms.query_hashes` computes.",
    "get_seed": "`hash` is the seed's commitment. Never send the seed itself. Batches that are waiting for a block are "
    "included.",
    "get_watermark": "`code` is the watermark's 8 bytes in hex.",
    "get_evidence": "By default, the proof is anchored at the tip. With `version=2` or higher, it is anchored at the "
    "newest checkpoint that covers the registration. From protocol version 2 onwards, proof files have version 3 or 4, "
    "and `version=1` returns 409 `proof-version`.",
    "post_evidence": "The body contains the hashes, 32 bytes each. The response has one entry per hash: an array of up "
    "to 16 proof files, oldest first, or nil if you must request the proofs for that hash separately. With "
    "`pieces=true`, a file may be an array of up to four pieces to join. Each is a byte string, or the number of an "
    "earlier one that it repeats, counted from 0 among the response's pieces that are byte strings.",
    "get_role_proof": "The proof is anchored at the tip. `role` is `admin`, `producer`, `submitter` or `viewer`.",
    "get_header_proofs": "Returns headers from the height `first` up to the tip, 500 by default, each preceded by its "
    "length as a u32. Pruned heights return 404 `evidence-unavailable`.",
    "get_stages": "`limit` is 20 by default. A page never ends within a block, so it may contain more than `limit` entries. "
    + _NEXT_PAGE,
    "get_trail": "Returns the clustering, the filter, the generation, the model with its evaluation and privacy "
    "records, and the training data. `result` and `reasons` refer to the batch or stage itself. `truncated` is true if "
    "steps or measurements were left out because of a limit. Use `/v1/stages` to list them all.",
    "get_equivocations": "The latest equivocations come first. `blocks` and `statements` count those seen since the "
    "node started.",
    "post_peer": "The status is 201, or 200 if the peer had already been added. An operator can add at most 256 peers. "
    "The change is on disk before the response is sent.",
    "post_ban": "`peer` is a node key (64 hex digits), an address or a network. The ban is on disk before the "
    "response is sent, and ends the connections that it affects.",
    "post_statements": "Send one signed statement in its binary form as `application/octet-stream`. The status is 202 "
    "once the statement is on disk, or 200 with its current receipt if the node already knows it.\n\n"
    "To submit several statements, send them as an array of byte strings, using the other media type. The status is "
    "202 if the node has all of them, and 207 otherwise. `results` has one entry per statement, in order, with its own "
    "`status` and either a receipt or an `error`.\n\n"
    "A node whose mempool is full refuses the whole request with 429 `mempool-full`. If there is room for only some of "
    "the statements, the rest get 429.",
    "put_statement_piece": "`received_bytes` is the offset at which to continue. Send an empty body to query that offset. The "
    "pieces are kept in memory, and nothing is submitted until you call `POST /v1/statements?uploaded=ID`.",
    "post_images": "Registers the images as a public batch, as `facechain submit` does. **Anyone can download the "
    "files, with all their metadata.** The status is 202 once the batch is on the node's disk, or 200 if the key has "
    "registered these images before.\n\n"
    "If any image cannot be registered, the whole request fails with `image-refused`. An archive may contain up to "
    "16,384 files and 256 MiB when unpacked, and must not contain other archives. A node handles four such requests at "
    "a time, and responds to any others with 503.",
    "post_marked_images": "Returns the image with a watermark and a signed C2PA manifest, keeping the original's "
    "format and metadata. The registration is on the node's disk before the response is sent, and reaches the chain in "
    "the background. The model's name becomes public. The file is published only with `publish=true`, which cannot be "
    "combined with `perceptual_hash=false`. A watermark requires at least 256 pixels on each side.\n\n"
    "If you repeat a request within 24 hours, with the same `Idempotency-Key` and a token for the same key, you get "
    "the same file and nothing new is registered. An empty `Idempotency-Key` is ignored. To support such retries, the "
    "node keeps the marked file, encrypted so that it can be opened only with the complete request, including the "
    "unmarked image. The node keeps at most 1 GiB per key and deletes the oldest files first. Expired files are deleted at "
    "the next such request or when the node starts.",
    "get_marked_image": "With `wait=N`, the node responds when the image has N confirmations, or after 30 seconds "
    "with the current receipt.",
    "put_object": "The file must have the SHA-256 given in the path, be an image that can be registered, and belong to a public batch "
    "that is on the chain or in this node's mempool. For a private batch, a node accepts only encrypted files. The "
    "`max_image_mib` setting limits the size of each file, and `uploaded_images_mib` limits the total. With `offset` "
    "and `size`, the body is the next piece of the file, and `received_bytes` is the offset at which to continue. Send "
    "an empty body to query that offset.",
    "get_batch_zip": "`id` is the id of any part or of the group. Withdrawn, erased and hidden images are left out. "
    "The zip is built as it is sent, so its length is unknown and the download cannot be resumed. If building the zip "
    "fails, the node drops the connection before sending the zip's directory.\n\n"
    "The node regenerates any missing portraits, but responds with 403 `too-many-portraits` if there are more than "
    "`download_portraits_max`. It responds with 404 `object-not-available` if other files are missing, with 403 "
    "`zip-too-large` if a folder has too many duplicate files or long paths, and with 503 `busy` if "
    "`downloads_at_once` has been reached. A refused request that accepts `text/html` is redirected to the batch's "
    "page.",
    "get_batch_table": "Counts against `downloads_at_once`. No images are regenerated.",
    "get_batch_proof": "`id` is the id of any part or of the group. Once the batch is final, the proof is anchored at "
    "a checkpoint.",
    "get_batch_labels": "`id` is the id of any part. The file is sent as a download, and the node does not request it "
    "from peers. Check the file against `published_labels_sha256` in the batch's clustering stage.",
    "put_batch_labels": "`id` is the id of the batch's first part. The file must have the recorded SHA-256 and size, "
    "and must not exceed 16 MiB. It counts against `uploaded_images_mib`. The node deletes the file when any image in the "
    "batch is erased.",
    "get_attachment": "`id` is the id of any part. The file is sent as a download, and the node does not request it "
    "from peers. Check the file against its hash. Without `offset`, a file of 4 MiB or more counts against "
    "`downloads_at_once`.",
    "put_attachment": "`id` is the id of the batch's first part. Upload the file list before the files on it, and send "
    "the pieces of each file in order. The last piece is refused unless the complete file matches its hash. Files "
    "count against `uploaded_images_mib`. An erased, withdrawn, hidden or unpublished image is refused with 403 "
    "`image-withheld`.",
    "post_attachments": "`refused` lists the hashes of any erased, withdrawn, hidden or unpublished images.",
    "post_missing_attachments": "`missing` maps each hash to the offset at which its upload continues. The other files "
    "have been checked and are on disk. The node reuses a file from another batch if that batch has the same author, "
    "or if the node already serves the file for that batch. The files in `withheld` will be refused if they are images. The "
    "total size must not exceed 2 GiB.",
    "post_download_attachments": "A file is returned with length 0 if this node does not have it or does not serve it, "
    "or if including it would take the total over 4 MiB.",
    "post_objects": "Takes up to 16,384 files in a body of at most 24 MiB. The lengths are big-endian. The request "
    "stops at the first refused file, with the error that `PUT` would return. Earlier files are kept.",
    "post_missing_objects": "Returns the hashes of the files that have not been uploaded to this node. Use this route to "
    "resume an interrupted upload.",
    "post_download_objects": "A file is returned with length 0 if this node does not have it or does not serve it. The "
    "response has at least one entry, but may end early. If it does, request the rest again.",
    "post_references": "Takes up to 64 references of at most 128 KiB. The body is a ledger key (32 bytes), its "
    "signature (64) and the entries. Each entry is a length as u32, the hash of the registered file and the reference. "
    "The signature has purpose `api` and one part: the hash of the entries, tagged `facechain/references/v1`. The node "
    "ignores references for files that were erased or that another key registered first. `held` in the response says "
    "how many of the remaining references the node has.",
    "get_algorithms": "The supported algorithms are `io.iscc.v0`, the fingerprint in facechain's manifests, and "
    "`com.adobe.trustmark.P`, a TrustMark. facechain's own watermark is not among them, because C2PA's API allows only "
    "algorithms on its list.",
    "get_matches_by_binding": "The best matches come first, with a `similarityScore` from 0 to 100. The node returns "
    "10 by default and at most 50. A 503 `busy` means that the node is still reading the manifests of many new files.\n\n"
    "The value of `io.iscc.v0` is a sequence of ISCC units (IEP-0020). An identical Instance-Code scores 100. An "
    "Image-Code or Data-Code that differs in at most 32 of 256 bits scores at most 99. Other units match nothing, and "
    "neither does the Image-Code of a flat colour or a plain gradient.\n\n"
    "The value of a TrustMark is `2*` followed by its 68 bits, in base64, as Adobe's API expects. The node needs "
    "no TrustMark models for this search.",
    "post_detect": "Applies the rules of `facechain detect`, and signs the result. The node does not keep the image.",
    "post_matches_by_content": "Searches by the exact pixels first, and then by perceptual hash and watermark, as the "
    "detector does. The detector's match comes first, followed by the next nearest images. The results exclude images that differ from the uploaded one, and any "
    "partly AI-generated image that may have been made from it. `/matches/byReference` is "
    "not offered, because a node does not fetch URLs on behalf of its clients.",
    "get_manifest": "Returns the registered file's manifest store, unchanged. The node does not check its "
    "signatures.",
    "get_events": "| event | data |\n|---|---|\n"
    "| `tip` | The height, hash and time of the new tip, its number of statements, and the number of `disconnected` "
    "blocks. Every stream starts with the current tip. |\n"
    "| `receipt` | The id, receipt, height and code of a statement. |\n"
    "| `store` | `state` and `reason`, when the store fails or recovers. |\n"
    "| `alarm` | A fork that needs an operator's attention: `reason` (`deep-reorganisation` or `refused-fork`), `at_ms`, "
    "`depth`, `fork_height`, and the tips `left` and `right`. |\n"
    "| `equivocation` | The `key`, and the evidence as in `GET /v1/equivocations`. It is sent once for each "
    "position. |\n\n"
    "A node serves up to 128 streams, and closes one that falls 256 events behind.",
    "get_metrics": "Each metric has a line of help. The `relay` counters from `GET /v1/status` appear as "
    "`facechain_relay_…_total`.",
    "get_health": "If the node can read but not write, it responds with 503 `store-unavailable` and the reason.",
}
"""Details that do not fit into a route's summary, by operation id."""

FIELDS: Final[Mapping[str, Mapping[str, str]]] = {
    "Claim": {
        "place": "The height of the block, the statement's index in it, and the record's index in the batch.",
        "time": "The image was registered after `from_ms` (the block's median time past) and before `until_ms` "
        "(the block's time plus the network's limit for future times).",
        **dict.fromkeys(("model", "clustering", "filter"), "The stage that the batch refers to."),
        "disputed": "The author's key was reported to have been compromised before the registration's block.",
        "retracted": "Whether the registration was withdrawn.",
        "attestations": "One for each auditor, other than the batch's author, who reproduced the image.",
        "attested_by_own_author": "Whether the batch's author has also attested the image.",
        "reasons": "Every objection to the claim. `severity` is `caution` or `bad`, or `good` for a reinstatement.",
    },
    "get_status": {
        "chainwork": "The tip's chainwork in hex.",
        "reported_height": "The greatest height above this node's tip that a peer reports. It has not been verified.",
        "sync": "The best chain that this node can download: one whose headers it has received, which has more work "
        "than its own, and whose next block body may be available from a peer that sent the headers.",
        "sync.syncing": "Whether the node is catching up, or has lost final blocks (see `lost_final_blocks`).",
        "sync.headers": "The height of the best downloadable chain, or of the node's own tip if there is none.",
        "sync.headers_checked": "The height up to which a chain with little work has been checked before any of it "
        "is stored, or 0.",
        "sync.bodies_missing": "The number of block bodies still to download.",
        "sync.behind_by": "The number of the best downloadable chain's blocks above the node's tip.",
        "sync.progress": "The fraction of the best downloadable chain's blocks that no longer need to be downloaded, from 0 to 1.",
        "sync.blocks_per_second": "The number of blocks per second over the last 10 seconds, or since the start.",
        "sync.eta_seconds": "The estimated time to download `behind_by` blocks at the current rate.",
        "relay": "Counters since the node started. `blocks` counts the blocks assembled from relayed parts, and "
        "`block_bytes` the bytes received for them. `announcements` counts the announcements received, and "
        "`announcements_known` those for known blocks. The statements in new blocks count as `statements_reused` if "
        "the node already had them, and as `statements_fetched` if it had to request them. `statements_received` "
        "counts the statements in responses, and `statements_repeated` those that the node already had. "
        "`statements_sent` counts the statements sent, and `statements_sent_again` those that had been sent to the "
        "same peer before.",
        "pruned_below": "This node has deleted the records below this height.",
        "catching_up": "Whether the node has lacked blocks for more than a few seconds. Unlike `syncing`, it stays false "
        "while a new block is on its way.",
        "sole_producer": "Whether this node mines with the network's only mining key.",
        "mined_recent_blocks": "Whether this node is mining and no other miner has signed any of the last 60 blocks.",
        "recent_peers": "The number of nodes that were connected in the last 14 days while this node was mining.",
        "witness": "The latest report from this node's witness, which the `witness_key` setting enables, or null. "
        "Its `state` is `vouched`, `waiting` or `refused`.",
        "block_version": "The protocol version of the next block.",
        "upgrade": "The scheduled version, its height, and whether this node supports it.",
        "store.state": "`ok` or `failing`.",
        "reorganisations": "The reorganisations since the node started, with the latest `alarm`.",
        "equivocations": "The equivocations seen since the node started.",
        "images": "How many files are stored here (`held`), and how many of them were `fetched` from peers.",
        "uploads": "The uploaded files. `capacity_bytes` is the quota, or less if the disk is smaller. "
        "`bucket` is the state of the S3 bucket, if the node has one. Erased files count as `deletions_pending` "
        "until the bucket has deleted them, and then as `old_versions` for as long as it may keep a version.",
    },
    "get_checkpoints": {
        "administrators_changed": "The heights at which the administrators changed.",
        "removals": "The recent blocks above the checkpoint that end a role, dispute a key, or contain a withdrawal or "
        "an erasure.",
        "disputes": "The revocations of stolen keys that are not final yet.",
        "chain": "The hashes of the blocks at the heights in `at`.",
        "overdue": "The oldest registration that has waited too long for a checkpoint: its height, and how many "
        "`blocks` follow it.",
        "other_votes": "With `at`: the signed votes that the node has seen for blocks that are not on its chain.",
    },
    "get_block": {"seal": "The miner's signature."},
    "get_statement": {
        "receipt": "One of the levels that `facechain submit` reports, other than `missing`. `sealed` means included "
        "in a block.",
        "holders": "With the receipt `relayed`: the number of other nodes that have the statement.",
        "refused": "The rule that the statement broke, for as long as this node remembers it.",
        "uploaded": "For a batch's first part: whether its files were ever uploaded, even if they are lost now. Null "
        "if this node cannot tell.",
    },
    "get_batch_images": {
        "images.held": "Whether this node has the file.",
        "images.result": "The image's overall result, unless this batch's own registration is withdrawn or disputed.",
    },
    "get_batch_clusters": {"clusters.first": "The position of the cluster's first image in the batch."},
    "get_batch_withdrawals": {
        "withdrawn_before": "The images that are withdrawn only in an older batch whose key is disputed.",
    },
    "post_look_ups": {
        "images.deciding_batch": "The batch whose registration decides the result.",
        "images.registered_as": "What that registration declares the image to be: `generated`, `partly-generated`, "
        "or a photograph with `replaced-faces` or `covered-faces`. It is null if the registration was pruned.",
        "images.file": "For a registered image: its `state` (`published`, `unpublished`, `private`, `withdrawn` or "
        "`erased`), and the `author` who registered it first.",
        "images.attached_by": "Some of the batches for which this node serves this file as an attachment.",
    },
    "get_image": {
        "matched": "Which kind of hash matched.",
        "result": "`verified`, `withdrawn` or `disputed`, derived from all claims as in an audit. It is null if the "
        "node has pruned the oldest record.",
    },
    "get_looks": {
        "scanned": "The number of images that were searched.",
        "complete": "If this is false, an empty result proves nothing.",
        "matches.look": "Which of your hashes was close to this image's.",
        "older": "If `matches` is full, any of the `limit` oldest matches that are missing from it.",
    },
    "get_seed": {
        "batches": "For each batch: whether it is public, its clustering stage, and its highest generator index.",
        "complete": "False if the seed has too many batches to list.",
    },
    "get_watermark": {
        "complete": "False if there are too many claims, or if the node has pruned records that might match."
    },
    "get_equivocations": {
        "keys.found": "`kind` is `block`, with `height` and `parent`, or `statement`, with `sequence`. `first` and "
        "`second` are the two hashes or ids."
    },
    "get_peers": {
        "peers.kind": "`inbound`, or the reason why this node connected.",
        "peers.announces_with_leaves": "Whether the peer was asked to announce blocks immediately, with their leaves.",
        "peers.pruned_below": "The peer has no block bodies below this height.",
        "peers.split": "Set if the peer follows a branch that this node will not switch to. `fork_height` is the last "
        "common block, if known. `final_height` is the height of a block that a quorum has made final on that branch "
        "and that conflicts with this chain.",
        "named": "The peers that the operator added.",
        "named.itself": "Whether the address last led to this node itself. The node keeps trying it.",
        "named.last_error": "Why the last attempt to dial the peer failed, and what to do about it.",
    },
    "post_images": {
        "batches": "The statement ids, which you can follow with `GET /v1/statements/{id}` or with events.",
        "warnings": "Lists the images whose watermark will not resolve to this registration.",
    },
    "post_detect": {
        "sure": "The confidence: `high`, `medium` or `low`.",
        "layers": "The signals, each with its result.",
    },
    "get_marked_image": {
        "level": "`pending` until the node has put the image into a batch, which it does once per block interval. "
        "From then on, this field is the batch's receipt.",
    },
}
"""The meaning of fields that their names do not explain, by operation id or schema name, and then by dotted path."""

ERROR_CODES: Final = """\
The `code` of an error is either the name of a protocol rule or one of the following:

| status | code | meaning |
|---|---|---|
| 400 | `bad-request` | A parameter has an invalid value. |
| 400 | `unknown-parameter` | The route did not recognise a query parameter, so nothing was done. Routes that write \
refuse every unknown parameter. Routes that only read ignore all unknown parameters, except that the `faces` route refuses near misses. |
| 400 | `decode-error` | The body is not in the canonical binary form. |
| 400 | `image-…` | The file cannot be registered. |
| 400 | `watermark-impossible` | No watermark could be read back from the image. Add `watermark_optional=true` to \
mark the image without a watermark. |
| 401 | `token-required`, `admin-token-required` | The token is missing or wrong. |
| 403 | `unauthorized-author` | The key does not have the role that it needs. |
| 403 | `no-signer` | The route needs a signing token. |
| 403 | `cross-origin` | A page of another origin made a browser send a write with Basic credentials. |
| 403 | `admin-elsewhere` | A request to change peers or bans came from another machine. |
| 403 | `not-registered` | An uploaded file does not belong to a public batch, and is not an encrypted file from a private \
one. |
| 403 | `not-published` | The key that first registered an uploaded file has not published it. |
| 404 | `not-registered` | The chain has no such image. |
| 404 | `labels-not-published` | The batch's author has not published any labels. |
| 404 | `not-published`, `no-face`, `faces-off` | There is no face at this URL: the batch's images are not \
published, no image is left to choose from, or the operator has turned the route off. |
| 404 | `not-marked` | The token's key has not marked a file with this hash. |
| 404 | `object-not-available`, `objects-disabled` | This node does not have the file, or stores no files at all. |
| 404 | `peer-not-found`, `ban-not-found`, `block-not-found`, `statement-not-found`, `manifest-not-found`, \
`evidence-unavailable`, `no-such-path` | This node does not have the requested item. |
| 405 | `method-not-allowed` | The path exists, but not with this method. |
| 408 | `request-timeout` | The body stalled for 30 seconds, or arrived too slowly. |
| 409 | `registered`, `records-not-committed` | There is no proof of absence, because the image is registered or the \
network runs protocol version 1. |
| 409 | `proof-version` | The network has no proof files of the requested version. |
| 409 | `too-many-peers` | No more peers can be added. |
| 409 | `duplicate-approval` | The key has already approved this proposal. |
| 409 | `bad-sequence`, `sequence-gap`, `sequence-taken` | The statement has the wrong sequence number. `expected` \
gives the number to use. |
| 410 | `erased`, `withdrawn` | An uploaded file was erased or withdrawn, or a batch's labels are gone for that reason. |
| 413 | `oversized` | The body, a file or a statement is too large. |
| 415 | `media-type` | The `Content-Type` is not one that the route accepts. |
| 422 | `object-mismatch` | An uploaded file does not have the hash in the path, or the one that its batch records. |
| 422 | `idempotency-key-reused` | The `Idempotency-Key` was used for another image or with other parameters. |
| 422 | any other rule | The statement is invalid. |
| 429 | `mempool-full` | Too many statements are waiting for a block. |
| 429 | `backlog-full` | Too many marked images are waiting to be registered. |
| 501 | `marking-unavailable` | The node has no usable certificate, or the `c2pa` extra is not installed. |
| 503 | `busy`, `too-many-listeners` | The node is at one of its limits. |
| 503 | `certificate-expired`, `signing-failed`, `time-stamp-unavailable` | The node cannot sign: its certificate \
has expired, a signing command failed, or its timestamp authority did not return a timestamp. |
| 503 | `store-unavailable`, `storage-unavailable` | The node's disk, or the bucket with its images, is failing. |
| 503 | `object-unreadable` | The bucket cannot send this one file, for example because it is archived. |
| 503 | `final-blocks-lost` | The node has lost final blocks, and accepts no new statements until they are restored or abandoned. |
| 507 | `object-quota`, `object-folder` | The quota for uploads is used up, or the disk is full. |

Responses with status 429 or 503 have a `Retry-After` header. Every error has the following fields."""
