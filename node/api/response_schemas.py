"""Defines the JSON schema of each successful API response, for the OpenAPI document.

Responses may contain more fields than their schema lists, because later releases add some. A test checks the
schemas against a real node's responses.
"""

from types import MappingProxyType
from typing import Final

from facechain.node.api.base.json_schema_helpers import (
    FLAG,
    HEX,
    NUMBER,
    REAL,
    TEXT,
    Schema,
    maybe,
    named,
    record,
    some,
)

_VERSION: Final = {"id": HEX, "title": maybe(TEXT), "author": HEX, "version": NUMBER, "time_ms": NUMBER}
_NONCE: Final[Schema] = {**NUMBER, "format": "uint64", "maximum": 2**64 - 1}
"""A miner with several processes uses all 64 bits, so half of its nonces do not fit a signed number."""
_REASONS: Final = some(record(cause=TEXT, severity=TEXT, text=TEXT))
_STAGE_FIELDS: Final = {
    "stage_type": TEXT,
    "name": TEXT,
    "artifact": maybe(HEX),
    "inputs": some(HEX),
    "details": {"type": "object", "additionalProperties": TEXT},
    "warning": maybe(TEXT),
}
_NAMED_STAGE: Final[Schema] = {
    "anyOf": [
        {**TEXT, "const": "none"},
        record(
            "pruned",
            "author",
            "height",
            *_STAGE_FIELDS,
            id=HEX,
            pruned=FLAG,
            author=HEX,
            height=NUMBER,
            **_STAGE_FIELDS,
        ),
    ]
}
_REGISTERED_IMAGE: Final = record(
    result=TEXT, pixel_hash=HEX, file_hash=HEX, author=HEX, author_name=maybe(TEXT), time_ms=NUMBER, model=maybe(TEXT),
    batch=HEX, record_index=NUMBER, height=NUMBER, public=FLAG,
)  # fmt: skip
_BOX: Final = record(left=NUMBER, top=NUMBER, width=NUMBER, height=NUMBER)
_PART: Final = record(box=_BOX, percent=NUMBER, edited=FLAG)
_COMPARISON: Final = record(
    "file_hash", file_hash=HEX, part=maybe(_PART), framed=FLAG, lacks_detail=FLAG,
    outcome=TEXT, regions=some(record(image=_BOX, reference=_BOX)), changed_share=REAL, image_size=some(NUMBER),
    reference_size=some(NUMBER), mirrored=FLAG, rotation_degrees=REAL,
)  # fmt: skip
_MATCH: Final = record(
    pixel_hash=HEX, file_hash=HEX, confirmed=FLAG, comparison=maybe(_COMPARISON), has_watermark=FLAG, has_manifest=FLAG,
    distance=maybe(NUMBER), threshold=maybe(NUMBER), change=maybe(TEXT), images_searched=NUMBER,
    false_match_chance=maybe(REAL), may_be_source=FLAG,
)  # fmt: skip
_BLOCK_NAME: Final = record(height=NUMBER, hash=HEX)
_SYNC: Final = {
    "syncing": FLAG,
    "progress": REAL,
    "blocks_per_second": REAL,
    "eta_seconds": maybe(REAL),
}
_UPGRADE: Final = maybe(record(version=NUMBER, activation_height=NUMBER, known=FLAG))
_PROPOSAL: Final = record(
    id=HEX,
    height=NUMBER,
    proposer=HEX,
    action=TEXT,
    role=TEXT,
    key=HEX,
    encryption_key=maybe(HEX),
    suspect_since=maybe(NUMBER),
    note=TEXT,
    name=maybe(TEXT),
    quorum=maybe(NUMBER),
    approvals=some(HEX),
    approvals_counted=NUMBER,
    approvals_needed=NUMBER,
    target_count=maybe(NUMBER),
    targets_hash=maybe(HEX),
    open=FLAG,
    void=FLAG,
    disputed=FLAG,
    reported_stolen_in=some(HEX),
    effective_height=maybe(NUMBER),
)
_ROLE: Final = record(
    "name",
    role=TEXT,
    key=HEX,
    held=FLAG,
    intervals=some(record(**{"from": NUMBER, "until": maybe(NUMBER)})),
    encryption_key=maybe(HEX),
    suspect_since=maybe(NUMBER),
    name=maybe(TEXT),
)
_EQUIVOCATION: Final = record(
    "height", "parent", "sequence",
    kind=TEXT, height=NUMBER, parent=HEX, sequence=NUMBER, first=HEX, second=HEX, at_ms=NUMBER,
)  # fmt: skip
_BAN: Final = record(peer=TEXT, reason=TEXT, since_ms=NUMBER, until_ms=NUMBER, by_operator=FLAG)
_COUNTS: Final = {"statements": NUMBER, "images": NUMBER, "size_bytes": NUMBER}

COMPONENTS: Final[MappingProxyType[str, Schema]] = MappingProxyType(
    {
        "Batch": record(
            record_count=NUMBER,
            records_root=HEX,
            perceptual_root=maybe(HEX),
            width=NUMBER,
            height=NUMBER,
            public=FLAG,
            model=maybe(HEX),
            clustering=maybe(HEX),
            filter=TEXT,
            seed_commitment=maybe(HEX),
            micro_batch=NUMBER,
            manifest_hash=maybe(HEX),
            group=HEX,
            part_index=NUMBER,
            part_count=NUMBER,
        ),
        "Stage": record(**_STAGE_FIELDS),
        "Claim": record(
            "batch", "record_index", "record_count", "pixel_hash", "file_hash", "generator_index", "cluster", "width",
            "height_pixels", "author", "claimed_time_ms", "public", "model", "clustering", "filter", "disputed",
            "retracted", "retraction_reasons", "attestations", "attestations_truncated", "attested_by_own_author",
            "measurements_truncated", "reasons",
            place=record(height=NUMBER, index=NUMBER, record=NUMBER),
            height=NUMBER,
            block_hash=HEX,
            confirmations=NUMBER,
            time=record(from_ms=NUMBER, until_ms=NUMBER, header_ms=NUMBER),
            pruned=FLAG,
            batch=HEX,
            record_index=NUMBER,
            record_count=NUMBER,
            pixel_hash=HEX,
            file_hash=HEX,
            generator_index=NUMBER,
            cluster=maybe(NUMBER),
            width=NUMBER,
            height_pixels=NUMBER,
            author=HEX,
            claimed_time_ms=NUMBER,
            public=FLAG,
            model=_NAMED_STAGE,
            clustering=_NAMED_STAGE,
            filter=_NAMED_STAGE,
            disputed=FLAG,
            retracted=FLAG,
            retraction_reasons=some(TEXT),
            attestations=some(record(author=HEX, height=NUMBER)),
            attestations_truncated=FLAG,
            measurements_truncated=FLAG,
            attested_by_own_author=FLAG,
            reasons=_REASONS,
        ),
        "Receipt": record(
            "height", "confirmations",
            status=NUMBER, id=HEX, leaf=HEX, receipt=TEXT, height=NUMBER, confirmations=NUMBER,
        ),
    }
)  # fmt: skip
"""Named schemas that several responses share, published as OpenAPI components."""

ANSWERS: Final[MappingProxyType[str, Schema]] = MappingProxyType(
    {
        "get_status": record(
            "stale_tip", "missing_files", "data_sets", "mining_waits", "mining_paused", "lost_final_blocks",
            "sole_producer", "public_url", "mirror_urls", "mined_recent_blocks", "recent_peers", "witness",
            "catching_up",
            network_id=HEX,
            name=TEXT,
            version=TEXT,
            protocol_draft=NUMBER,
            node_key=HEX,
            public_url=maybe(TEXT),
            mirror_urls={"type": "array", "items": TEXT},
            chainwork=TEXT,
            best_header_height=NUMBER,
            best_known_height=NUMBER,
            **_SYNC,
            reported_height=maybe(NUMBER),
            sync=record(headers=NUMBER, headers_checked=NUMBER, bodies_missing=NUMBER, behind_by=NUMBER, **_SYNC),
            relay={"type": "object", "additionalProperties": NUMBER},
            peers=NUMBER,
            pruned_below=NUMBER,
            mempool=record(statements=NUMBER, bytes=NUMBER),
batches_waiting=FLAG,
            mining=FLAG,
            catching_up=FLAG,
            sole_producer=FLAG,
            mined_recent_blocks=FLAG,
            recent_peers=NUMBER,
            witness=maybe(record(state=TEXT, text=TEXT)),
            hash_rate=REAL,
            mining_waits=maybe(record(reason=TEXT, cure=TEXT)),
            mining_paused=maybe(record(reason=TEXT, cure=TEXT)),
            lost_final_blocks=maybe(record(height=NUMBER, replaced=FLAG, reason=TEXT, cure=TEXT)),
            mining_failure=maybe(TEXT),
            uptime_seconds=REAL,
            height=NUMBER,
            tip=HEX,
            tip_time_ms=NUMBER,
            stale_tip=maybe(record(reason=TEXT, cure=TEXT)),
            now_ms=NUMBER,
            block_version=NUMBER,
            upgrade=_UPGRADE,
            store=record(state=TEXT, reason=maybe(TEXT), since_ms=maybe(NUMBER)),
            clock=record(state=TEXT, reason=maybe(TEXT), cure=maybe(TEXT)),
            reorganisations=record(
                reorganisations=NUMBER,
                blocks=NUMBER,
                deepest=NUMBER,
                deep=NUMBER,
                refused_forks=NUMBER,
                alarm=maybe(
                    record(reason=TEXT, at_ms=NUMBER, depth=NUMBER, fork_height=NUMBER, left=HEX, right=HEX)
                ),
            ),
            equivocations=record(blocks=NUMBER, statements=NUMBER, keys=NUMBER),
            checkpoint=maybe(_BLOCK_NAME),
            data_sets=maybe(
                record(
                    mirror=FLAG, total=NUMBER, whole=NUMBER, incomplete=NUMBER,
                    others=some(
                        record(
                            "never_uploaded", "has_file_list", id=HEX, author=HEX, state=TEXT, never_uploaded=FLAG,
                            has_file_list=maybe(FLAG),
                        )
                    ),
                )
            ),
            missing_files=maybe(
                record(
                    "lost", "lost_labels", "lost_label_batches", "labels_elsewhere_batches", "labels_elsewhere",
                    count=NUMBER, unavailable=NUMBER, examples=some(HEX), damaged=NUMBER, cache=TEXT, lost=NUMBER,
                    lost_labels=NUMBER, lost_label_batches=some(HEX), labels_elsewhere_batches=some(HEX),
                    labels_elsewhere=NUMBER,
                )
            ),
            images=maybe(record(held=NUMBER, fetched=NUMBER, bytes=NUMBER)),
            uploads=maybe(
                record(
                    "quota_bytes", "nearly_full", "available", "bucket",
                    bytes=NUMBER, quota_bytes=NUMBER, capacity_bytes=NUMBER, max_file_bytes=NUMBER, nearly_full=FLAG,
                    available=FLAG,
                    bucket=maybe(
                        record(
                            deletions_pending=NUMBER, deletions_failed=NUMBER, keeps_versions=FLAG,
                            old_versions=NUMBER, refuses_reads=FLAG, unreadable_files=NUMBER,
                        )
                    ),
                )
            ),
        ),
        "get_params": record(retarget=TEXT, spacing_ms=NUMBER, pow_limit_bits=TEXT, quorum=NUMBER),
        "get_genesis": record(
            format=TEXT,
            draft=NUMBER,
            network_id=HEX,
            name=TEXT,
            time_ms=NUMBER,
            params={"type": "object"},
            administrators=some(record("signature", key=HEX, signature=maybe(TEXT))),
            grants=some(record(role=TEXT, key=HEX)),
        ),
        "get_account": record(
            "quota",
            key=HEX,
            name=maybe(TEXT),
            roles=some(TEXT),
            at_height=NUMBER,
            next_sequence=NUMBER,
            next_sequence_with_mempool=NUMBER,
            quota=maybe(record(left_bytes=NUMBER, blocks_to_reset=NUMBER)),
            entries=some(_ROLE),
        ),
        "get_account_statements": record(
            statements=some(
                record(
                    "withdrawn_by",
                    id=HEX,
                    author=HEX,
                    height=NUMBER,
                    kind=TEXT,
                    payload={"type": "object"},
                    withdrawn_by=some(record(author=HEX, height=NUMBER)),
                )
            ),
            next=maybe(record(since=NUMBER, index=NUMBER)),
            pending_rotation=maybe(HEX),
        ),
        "get_statement_withdrawals": record(
            "truncated", truncated=FLAG, author=HEX,
            withdrawals=some(record(id=HEX, author=HEX, height=NUMBER)), reinstated_height=maybe(NUMBER)
        ),
        "get_roles": record(
            at_height=NUMBER, quorum=NUMBER, administrators=some(HEX), entries=some(_ROLE), truncated=FLAG
        ),
        "get_proposals": record(truncated=FLAG, quorum=NUMBER, proposals=some(_PROPOSAL), pending=some(_PROPOSAL)),
        "get_checkpoint": record(checkpoint=maybe(_BLOCK_NAME)),
        "get_checkpoints": record(
            truncated=FLAG,
            height=NUMBER,
            quorum=NUMBER,
            checkpoint=maybe(_BLOCK_NAME),
            administrators=some(HEX),
            administrators_changed=some(NUMBER),
            registrations=some(NUMBER),
            removals=some(NUMBER),
            disputes=some(record(height=NUMBER, key=HEX)),
            blocks=some(record(height=NUMBER, hash=HEX, approvals=some(HEX))),
            chain=some(_BLOCK_NAME),
            other_votes=some(HEX),
            overdue=maybe(record(height=NUMBER, blocks=NUMBER)),
            links=record(
                height=NUMBER,
                count=NUMBER,
                administrators=some(HEX),
                quorum=NUMBER,
                missing=some(record(height=NUMBER, administrators=some(HEX), needed=NUMBER)),
            ),
        ),
        "get_upgrade": record(
            "truncated",
            truncated=FLAG,
            block_version=NUMBER,
            supported=some(NUMBER),
            scheduled=_UPGRADE,
            quorum=NUMBER,
            requests=some(record(version=NUMBER, activation_height=NUMBER, approvals=some(HEX))),
        ),
        "get_blocks": record(
            height=NUMBER,
            next_before=maybe(NUMBER),
            blocks=some(
                record(
                    "nonce",
                    height=NUMBER,
                    hash=HEX,
                    time_ms=NUMBER,
                    producer=HEX,
                    nonce=_NONCE,
                    pruned=FLAG,
                    confirmations=NUMBER,
                    **_COUNTS,
                )
            ),
        ),
        "get_block": record(
            height=NUMBER,
            hash=HEX,
            version=NUMBER,
            previous=HEX,
            body_root=HEX,
            state_root=HEX,
            time_ms=NUMBER,
            bits=NUMBER,
            target=HEX,
            work=TEXT,
            producer=HEX,
            nonce=_NONCE,
            seal=TEXT,
            active=FLAG,
            confirmations=NUMBER,
            next=maybe(HEX),
            pruned=FLAG,
            size_bytes=NUMBER,
            images=NUMBER,
            statements=some(
                record(
                    index=NUMBER,
                    id=HEX,
                    leaf=HEX,
                    kind=TEXT,
                    author=HEX,
                    sequence=NUMBER,
                    size_bytes=NUMBER,
                    images=NUMBER,
                )
            ),
        ),
        "get_statement": record(
            "leaf", "kind", "author", "sequence", "claimed_time_ms", "valid_until_height", "payload_hash", "signature",
            "size_bytes", "batch", "payload", "uploaded",
            id=HEX,
            uploaded=maybe(FLAG),
            receipt=TEXT,
            holders=NUMBER,
            height=maybe(NUMBER),
            index=maybe(NUMBER),
            block_hash=maybe(HEX),
            confirmations=NUMBER,
            refused=maybe(record(code=TEXT, message=TEXT, height=NUMBER)),
            leaf=HEX,
            kind=TEXT,
            author=HEX,
            sequence=NUMBER,
            claimed_time_ms=NUMBER,
            valid_until_height=maybe(NUMBER),
            payload_hash=HEX,
            signature=TEXT,
            size_bytes=NUMBER,
            batch=maybe(named("Batch")),
            payload={"type": "object"},
        ),
        "get_stale_withdrawals": record(withdrawals=some(record(author=HEX, record=maybe(NUMBER), erasure=FLAG))),
        "get_batches_by_root": record("truncated", ids=some(HEX), truncated=FLAG),
        "get_batch_images": record(
            batch=HEX,
            record_count=NUMBER,
            next_first=maybe(NUMBER),
            images=some(
                record(
                    index=NUMBER,
                    pixel_hash=HEX,
                    file_hash=HEX,
                    generator_index=NUMBER,
                    cluster=maybe(NUMBER),
                    held=FLAG,
                    result=TEXT,
                )
            ),
        ),
        "get_batch_clusters": record(
            batch=HEX, clusters=some(record(cluster=maybe(NUMBER), images=NUMBER, first=NUMBER))
        ),
        "get_data_sets": record(
            truncated=FLAG,
            height=NUMBER,
            total=NUMBER,
            next_before=maybe(NUMBER),
            data_sets=some(
                record(
                    id=HEX, short_id=TEXT, link=TEXT, parts=some(HEX), title=maybe(TEXT), author=HEX,
                    author_name=maybe(TEXT), model=maybe(TEXT), terms=maybe(TEXT), images=NUMBER, width=maybe(NUMBER),
                    height_pixels=maybe(NUMBER), download_bytes=maybe(NUMBER), result=TEXT, removed_images=NUMBER,
                    available_images=NUMBER, version=maybe(NUMBER), replaced_by=maybe(HEX),
                    left_out=record(withdrawn=NUMBER, erased=NUMBER, unpublished=NUMBER, hidden=NUMBER),
                    pruned=FLAG, height=NUMBER, time_ms=NUMBER,
                )
            ),
        ),
        "get_batch_ids": record("truncated", "pixel_hashes", ids=some(HEX), pixel_hashes=some(HEX), truncated=FLAG),
        "get_batch_parts": record(parts=some(HEX)),
        "get_batch_versions": record(
            **_VERSION, replaced=FLAG, earlier=some(record(**_VERSION)), later=some(record(**_VERSION))
        ),
        "get_batch_losses": record(
            batches=some(record("waits_to_replace", id=HEX, title=maybe(TEXT), images=NUMBER, waits_to_replace=FLAG))
        ),
        "get_batch_withdrawals": record(batch=HEX, withdrawn=some(NUMBER), erased=some(NUMBER), withdrawn_before=some(NUMBER)),
        "get_batch_grants": record(
            truncated=FLAG,
            batch=HEX,
            height=NUMBER,
            grants=some(
                record(
                    id=HEX,
                    viewer=HEX,
                    height=NUMBER,
                    until_height=maybe(NUMBER),
                    ended=FLAG,
                    wrapped_key=TEXT,
                )
            ),
        ),
        "post_look_ups": record(
            height=NUMBER,
            images=some(
                record(
                    "first", "file", "attached_by", "deciding_batch", "registered_as",
                    file=maybe(record(state=TEXT, author=HEX)),
                    attached_by=some(HEX), deciding_batch=maybe(HEX), registered_as=maybe(TEXT),
                    hash=HEX,
                    result=maybe(TEXT),
                    headline=maybe(TEXT),
                    claims=NUMBER,
                    first=record(height=NUMBER, batch=maybe(HEX), record_index=maybe(NUMBER), author=maybe(HEX)),
                )
            ),
        ),
        "get_image": record(
            hash=HEX,
            matched=TEXT,
            result=maybe(TEXT),
            severity=maybe(TEXT),
            headline=maybe(TEXT),
            reasons=_REASONS,
            claims=some(named("Claim")),
            truncated=FLAG,
            height=NUMBER,
            tip=HEX,
            checkpoint=maybe(_BLOCK_NAME),
        ),
        "get_looks": record(
            look=HEX,
            max_distance=NUMBER,
            also=some(HEX),
            match_distance=NUMBER,
            false_match_bound=REAL,
            scanned=NUMBER,
            complete=FLAG,
            matches=some(record(distance=NUMBER, look=HEX, claim=named("Claim"))),
            older=some(record(distance=NUMBER, look=HEX, claim=named("Claim"))),
        ),
        "get_watermark": record(
            code={"type": "string", "pattern": "^[0-9a-f]{16}$"},
            claims=some(named("Claim")),
            complete=FLAG,
            height=NUMBER,
        ),
        "get_seed": record(batches=some(record(public=FLAG, clustering=maybe(HEX), last_index=NUMBER)), complete=FLAG),
        "get_stages": record(
            height=NUMBER,
            next_before=maybe(NUMBER),
            stages=some(
                record(
                    id=HEX,
                    step=TEXT,
                    author=HEX,
                    height=NUMBER,
                    time_ms=NUMBER,
                    result=TEXT,
                    batch=maybe(named("Batch")),
                    stage=maybe(named("Stage")),
                )
            ),
        ),
        "get_trail": record(
            id=HEX,
            result=TEXT,
            reasons=_REASONS,
            truncated=FLAG,
            steps=some(
                record(
                    "batch", "stage_type", "name", "artifact", "details", "warning",
                    id=HEX,
                    kind=TEXT,
                    author=HEX,
                    height=NUMBER,
                    retracted=FLAG,
                    step=TEXT,
                    batch=named("Batch"),
                    **_STAGE_FIELDS,
                )
            ),
        ),
        "get_equivocations": record(
            blocks=NUMBER, statements=NUMBER, keys=some(record(key=HEX, found=some(_EQUIVOCATION)))
        ),
        "get_peers": record(
            peers=some(
                record(
                    node_key=HEX,
                    address=TEXT,
                    inbound=FLAG,
                    kind=TEXT,
                    height=NUMBER,
                    user_agent=TEXT,
                    connected_seconds=REAL,
                    bytes_received=NUMBER,
                    bytes_sent=NUMBER,
                    ping_ms=maybe(REAL),
                    announces_with_leaves=FLAG,
                    pruned_below=NUMBER,
                    split=maybe(record(fork_height=maybe(NUMBER), final_height=maybe(NUMBER))),
                )
            ),
            named=some(record(peer=TEXT, connected=FLAG, failures=NUMBER, itself=FLAG, last_error=maybe(record(code=TEXT, reason=TEXT, cure=maybe(TEXT))))),
            addresses=record(known=NUMBER, worked=NUMBER),
        ),
        "post_peer": record(peer=TEXT, named=FLAG),
        "delete_peer": record(peer=TEXT, named=FLAG),
        "get_bans": record(bans=some(_BAN)),
        "post_ban": _BAN,
        "delete_ban": record(peer=TEXT, banned=FLAG),
        "post_statements": {
            "anyOf": [
                named("Receipt"),
                record(results=some({"anyOf": [named("Receipt"), record(status=NUMBER, error={"type": "object"})]})),
            ]
        },
        "post_images": record(
            network_id=HEX,
            author=HEX,
            group=HEX,
            images=NUMBER,
            level=TEXT,
            confirmations=NUMBER,
            complete=FLAG,
            missing=some(TEXT),
            resubmission=FLAG,
            batches=some(HEX),
            stages=some({"type": "object"}),
            parts=some({"type": "object"}),
            objects={"type": "object"},
            left_out=some(TEXT),
            warnings=some(TEXT),
        ),
        "post_detect": record(
            result=TEXT, sure=maybe(TEXT), headline=TEXT, confirmed=maybe(FLAG), notes=some(TEXT), not_checked=some(TEXT),
            layers=some(record(layer=TEXT, result=TEXT, sure=maybe(TEXT), says=TEXT)), comparisons=some(_COMPARISON),
            registration=maybe(_REGISTERED_IMAGE), match=maybe(_MATCH), signed_result={"type": "object"}, part=maybe(_PART),
            other_watermarks=some(record(watermark=TEXT, registration=_REGISTERED_IMAGE, confirmed=FLAG, part=maybe(_PART))),
            file=record(manifest={"type": "object"}, source_field=maybe(TEXT), labels=some(record(tool=TEXT, field=TEXT))),
        ),
        "get_marked_image": record(
            handle=HEX, level=TEXT, batch=maybe(HEX), record=maybe(NUMBER), height=maybe(NUMBER), confirmations=NUMBER,
        ),
        "put_object": record("received_bytes", hash=HEX, size_bytes=NUMBER, received_bytes=NUMBER),
        "put_batch_labels": record(hash=HEX, size_bytes=NUMBER),
        "put_statement_piece": record(received_bytes=NUMBER),
        "put_attachment": record(hash=HEX, received_bytes=NUMBER),
        "post_attachments": record(kept=NUMBER, refused=some(HEX)),
        "post_missing_attachments": record(withheld=some(HEX), missing={"type": "object", "additionalProperties": NUMBER}),
        "post_references": record(held=NUMBER),
        "post_objects": record(kept=NUMBER, known=NUMBER),
        "get_algorithms": record(watermarks=some(record(alg=TEXT)), fingerprints=some(record(alg=TEXT))),
        **dict.fromkeys(
            ("get_matches_by_binding", "post_matches_by_binding", "post_matches_by_content"),
            record(matches=some(record(manifestId=TEXT, similarityScore=NUMBER))),
        ),
        "get_health": record(status=TEXT, height=NUMBER),
    }
)  # fmt: skip
"""The JSON schema of each route's successful response, by the name of its handler."""
