"""For each defence of `defences.py`, a test of `make test` that fails without it. `check_quick_tests.py` shows that."""

from typing import Final

_BY_FILE: Final = {
    "unit/node/wire/test_handshake.py": {
        "handshake-signature": "test_a_replayed_proof_does_not_fit_another_handshake",
        "certificate": "test_a_relay_with_its_own_certificate_is_refused_by_both_sides",
        "versions": "test_versions_that_do_not_meet_are_refused_by_both_sides",
        "network-id": "test_another_network_is_refused_by_both_sides_with_both_ids",
        "own-key": "test_a_node_that_meets_itself_is_told_so",
        "roles": "test_two_initiators_refuse_each_other",
    },
    "unit/node/wire/test_session_rules.py": {
        "rates": "test_every_row_accepts_its_rate_and_refuses_one_more",
        "solicitation": "test_a_reply_nobody_asked_for_is_refused",
        "phases": "test_handshake_messages_are_refused_in_a_session_both_ways",
    },
    "unit/node/wire/test_handshake_slots.py": {
        "room-for-others": "test_the_oldest_of_the_crowd_makes_room_for_another_source",
        "places-given-back": "test_a_place_is_free_again_and_may_be_given_back_twice",
    },
    "unit/node/wire/test_limits_in_use.py": {
        "outbound-count": "test_the_row_is_what_the_code_uses[outbound]",
    },
    "unit/node/peers/rules/test_bans.py": {
        "scores": "test_faults_on_the_wire_add_up_to_a_short_ban",
    },
    "unit/node/sync/test_synchronizer.py": {
        "work": "test_a_header_without_work_is_punished",
        "continuity": "test_a_gap_between_headers_is_punished",
        "seals": "test_a_bad_seal_is_punished_and_says_nothing_about_the_header",
        "body-root": "test_a_mutated_body_is_punished_and_the_block_is_taken_from_another_peer",
    },
    "unit/node/sync/test_low_work_header_check.py": {
        "second-look": "test_a_peer_that_shows_another_chain_the_second_time_is_dropped",
    },
    "unit/node/sync/test_statement_relay.py": {
        "statement-form": "test_garbage_for_a_statement_is_punished",
    },
    "unit/node/sync/test_equivocation.py": {
        "equivocation-watch": "test_two_blocks_of_one_key_on_one_parent_count_once",
    },
    "unit/node/sync/test_set_download.py": {
        "file-hashes": "test_reply_that_breaks_the_protocol_is_refused",
    },
    "unit/node/chain/test_active_chain.py": {
        "future-limit": "test_a_block_from_the_future_is_temporary",
        "max-reorg": "test_nothing_is_reorganised_deeper_than_the_operator_allows",
    },
    "unit/node/mempool/test_mempool.py": {
        "statement-signatures": "test_a_bad_signature_is_refused_and_leaves_no_trace",
        "author-roles": "test_an_author_without_authority_is_refused",
        "expiry": "test_an_expired_statement_is_refused",
        "one-per-sequence": "test_another_statement_of_the_same_sequence_is_refused",
    },
    "unit/node/mempool/test_persistence.py": {
        "returns": "test_a_returned_statement_without_a_row_gets_one_under_an_acknowledged_one",
    },
    "functional/peers/test_wire_connection.py": {
        "turns": "test_a_peer_that_floods_leaves_a_turn_for_everybody_else_between_two_frames",
    },
    "functional/peers/test_peer_attacks.py": {
        "useful-peers-stay": "test_taking_all_inbound_places_disconnects_no_useful_peer",
    },
    "functional/peers/test_address_gossip.py": {
        "answer-once": "test_a_question_is_answered_once",
    },
    "functional/api/test_api_read.py": {
        "api-numbers": "test_parameters_that_cannot_be_read_are_400",
    },
    "hostile/quick/test_frames.py": {
        "statement-size": "test_field_may_reach_its_limit_but_not_exceed_it[statement-size]",
        "header-count": "test_field_may_reach_its_limit_but_not_exceed_it[header-count]",
        "locator-count": "test_field_may_reach_its_limit_but_not_exceed_it[locator-count]",
        "leaf-count": "test_field_may_reach_its_limit_but_not_exceed_it[leaf-count]",
        "inventory-count": "test_field_may_reach_its_limit_but_not_exceed_it[inventory-count]",
        "address-count": "test_field_may_reach_its_limit_but_not_exceed_it[address-count]",
        "shared-count": "test_field_may_reach_its_limit_but_not_exceed_it[shared-count]",
        "host-size": "test_field_may_reach_its_limit_but_not_exceed_it[host-size]",
        "agent-size": "test_field_may_reach_its_limit_but_not_exceed_it[agent-size]",
        "reason-size": "test_field_may_reach_its_limit_but_not_exceed_it[reason-size]",
        "detail-size": "test_field_may_reach_its_limit_but_not_exceed_it[detail-size]",
        "frame-size": "test_frame_is_limited_even_if_each_field_is_within_its_limit",
        "type-sizes": "test_session_refuses_a_changed_ping[type-sizes]",
        "canonical-form": "test_session_refuses_a_changed_ping[canonical-form]",
        "known-types": "test_session_refuses_a_changed_ping[known-types]",
        "structure-bounds": "test_array_of_a_million_arrays_is_refused_before_it_is_built",
    },
    "hostile/quick/test_connections.py": {
        "compression-off": "test_compression_is_declined",
        "handshake-time": "test_hello_must_arrive_within_ten_seconds",
        "connect-time": "test_silent_listener_is_given_up_after_ten_seconds",
        "idle-time": "test_silent_peer_is_dropped_after_ninety_seconds",
        "pong-time": "test_talking_peer_must_answer_pings",
        "close-time": "test_closing_does_not_wait_for_a_peer_that_ignores_it",
        "binary-only": "test_text_message_ends_the_connection",
        "ends-seen": "test_lost_connection_is_noticed_before_any_timeout",
        "send-bounds": "test_peer_that_does_not_read_gets_a_bounded_queue_and_is_dropped",
        "lowest-rate": "test_trickled_frame_earns_less_time_than_it_takes",
    },
    "hostile/quick/test_peers.py": {
        "one-connection-per-key": "test_each_key_has_one_connection",
        "own-clock": "test_peer_cannot_set_the_clock",
        "blame": "test_peer_with_an_invalid_chain_is_banned_and_another_is_not",
        "bans": "test_peer_with_an_invalid_chain_is_banned_and_another_is_not",
        "send-total": "test_128_mib_may_wait_for_all_peers_together",
    },
    "hostile/quick/test_sync.py": {
        "target": "test_header_with_one_wrong_field_is_not_stored[target]",
        "median-time": "test_header_with_one_wrong_field_is_not_stored[median-time]",
        "parents": "test_header_with_one_wrong_field_is_not_stored[parents]",
        "authority": "test_header_with_one_wrong_field_is_not_stored[authority]",
        "in-flight": "test_peer_is_asked_for_six_bodies_at_a_time",
        "in-flight-bytes": "test_all_peers_together_are_asked_for_64_mib",
        "announcer-count": "test_three_peers_are_asked_to_announce_with_leaves",
        "known-producers": "test_only_a_known_producers_header_counts_as_a_missing_block",
        "body-stalls": "test_peer_that_withholds_a_body_is_dropped_at_its_third_timeout",
        "statement-stalls": "test_peer_that_withholds_a_statement_is_dropped_but_not_at_once",
        "asked-for": "test_only_requested_statements_are_taken_from_a_reply",
        "header-memory": "test_limits_on_headers_that_are_too_large_to_reach_keep_their_values",
        "headers-ahead": "test_limits_on_headers_that_are_too_large_to_reach_keep_their_values",
        "presync-bits": "test_limits_on_headers_that_are_too_large_to_reach_keep_their_values",
    },
    "hostile/quick/test_memories.py": {
        "orphan-count": "test_orphans_are_bounded[orphan-count]",
        "orphan-bytes": "test_orphans_are_bounded[orphan-bytes]",
        "equivocation-count": "test_32_equivocations_of_a_key_are_kept",
        "equivocator-count": "test_equivocations_of_128_keys_are_kept",
        "statements-seen": "test_16384_statements_are_kept_for_comparison",
        "ban-count": "test_4096_bans_are_kept",
        "address-allowance": "test_one_unrequested_address_is_taken_every_ten_seconds",
        "source-buckets": "test_one_source_fills_at_most_16_buckets_and_leaves_space_for_another",
        "address-relay": "test_new_address_is_relayed_to_two_peers",
        "horizon": "test_address_unseen_for_thirty_days_is_ignored",
    },
    "hostile/quick/test_mirror_downloads.py": {
        "file-sizes": "test_image_above_64_mib_is_not_downloaded",
        "file-turns": "test_turn_of_a_peer_ends_after_ten_seconds",
    },
    "hostile/quick/test_http.py": {
        "http-line": "test_head_of_a_request_is_limited[http-line]",
        "http-field": "test_head_of_a_request_is_limited[http-field]",
        "http-headers": "test_head_of_a_request_is_limited[http-headers]",
        "api-head": "test_headers_are_limited_in_total",
        "api-discard": "test_refused_upload_is_cut_off_after_32_mib",
        "http-body": "test_body_is_limited_to_24_mib",
        "api-token": "test_write_needs_the_token",
        "api-idle": "test_idle_connection_is_closed_after_twenty_seconds",
        "api-body-time": "test_body_must_arrive_within_thirty_seconds",
        "api-listeners": "test_visitors_get_128_event_streams",
    },
}

QUICK_TESTS: Final = {
    defence: f"{file}::{test}" for file, rows in _BY_FILE.items() for defence, test in rows.items()
}
"""The pytest id of each defence's test, relative to the folder `tests`."""
