"""The size, count and time limits of peer connections and of the node's ports.

`LIMITS` lists each constant with its unit and meaning. Limits with scope "protocol" must be the same on all
nodes. Those with scope "policy" are each node's own choice. The size and rate limits of individual message
types are in `messages.MESSAGES`.
"""

from dataclasses import dataclass
from typing import Final

HASH_BYTES: Final = 32
NODE_KEY_BYTES: Final = 32
NONCE_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
CHAINWORK_BYTES: Final = 32
SEALED_HEADER_BYTES: Final = 224

MAX_STATEMENT_BYTES: Final = 1 << 20
MAX_FRAME_BYTES: Final = (2 << 20) + (1 << 18)
CHUNK_BYTES: Final = (1 << 20) + (1 << 18)
MAX_HEADERS: Final = 2000
MAX_LOCATOR_HASHES: Final = 101
MAX_BODY_LEAVES: Final = 65_536
MAX_INVENTORY: Final = 5000
MAX_ADDRESSES: Final = 1000
MAX_SHARED_ADDRESSES: Final = 10
MAX_HOST_BYTES: Final = 255
MAX_USER_AGENT_BYTES: Final = 64
MAX_REASON_BYTES: Final = 64
MAX_DETAIL_BYTES: Final = 256
MAX_FILE_BYTES: Final = 4 << 20
MAX_FILES_LISTED: Final = 8_192
MAX_FILES_ASKED: Final = 1_024
MAX_FILE_CHUNK_BYTES: Final = 1 << 18

MAX_ORPHANS: Final = 5_000
MAX_ORPHAN_BYTES: Final = 32 << 20
MAX_IN_FLIGHT: Final = 6
MAX_IN_FLIGHT_BYTES: Final = 64 << 20
MAX_ANNOUNCERS: Final = 3
MAX_HEADERS_AHEAD: Final = 200_000
MAX_PRESYNC_HEADERS: Final = 3_072
MAX_PRESYNC_BITS: Final = 1 << 20
MAX_INBOUND: Final = 64
MAX_PENDING_INBOUND: Final = 32
MAX_OUTBOUND: Final = 8
SEND_QUEUE_BYTES: Final = 8 << 20
SEND_TOTAL_BYTES: Final = 128 << 20
PACE_SHARE: Final = 0.5
FILE_PEERS_ASKED: Final = 8
MAX_FILE_REQUESTS: Final = 4
MAX_SET_REQUESTS: Final = 12
FILE_BURST_BYTES: Final = 256 << 20
FILE_BYTES_PER_SECOND: Final = 1 << 20
LOWEST_BYTES_PER_SECOND: Final = 4 << 10

MAX_PENDING_PER_SOURCE: Final = 16
MAX_MANUAL_PEERS: Final = 256
OUTBOUND_PER_GROUP: Final = 2
MAX_ANCHORS: Final = 2
MAX_BLOCK_RELAY: Final = 2
FEELER_SECONDS: Final = 120
PROTECTED_BY_GROUP_SHARE: Final = 1 / 16
PROTECTED_BY_PING_SHARE: Final = 1 / 8
PROTECTED_BY_STATEMENTS_SHARE: Final = 1 / 16
PROTECTED_BY_BLOCKS_SHARE: Final = 1 / 16
PROTECTED_BY_AGE_SHARE: Final = 0.5

NEW_ADDRESS_BUCKETS: Final = 256
ADDRESS_SOURCE_BUCKETS: Final = 16
ADDRESS_TRIED_BUCKETS: Final = 64
ADDRESS_TRIED_GROUP_BUCKETS: Final = 4
ADDRESS_SLOTS: Final = 32
MAX_TRIED_TESTS: Final = 10
ADDRESS_HORIZON_SECONDS: Final = 30 * 86_400
ADDRESSES_ANSWERED: Final = 250
ADDRESSES_ANSWERED_SHARE: Final = 0.23
ADDRESSES_PER_SECOND: Final = 0.1
ADDRESS_RELAY_PEERS: Final = 2

MAX_BANS: Final = 4096
MAX_SCORED_PEERS: Final = 4096
MAX_BAN_REASON_BYTES: Final = 256
BAN_SCORE: Final = 100
BAN_SECONDS: Final = 86_400
PROTOCOL_BAN_SECONDS: Final = 3600
OFFENCE_SECONDS: Final = 3600

MAX_EQUIVOCATORS: Final = 128
MAX_EQUIVOCATIONS_PER_KEY: Final = 32
MAX_STATEMENTS_SEEN: Final = 16_384

MAX_HTTP_BODY_BYTES: Final = 24 << 20
MAX_HTTP_LINE_BYTES: Final = 4096
MAX_HTTP_FIELD_BYTES: Final = 4096
MAX_HTTP_HEADERS: Final = 64
MAX_API_FIELD_BYTES: Final = 32 << 10
"""An organisation's login sets cookies for its whole domain, and browsers send them all in one header."""
MAX_API_HEAD_BYTES: Final = (260 << 10) + 512
"""Enough for a request line and 64 headers of 4 KiB each, with their separators."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Timeouts:
    """The timeouts of a peer connection, in seconds.

    `pong_seconds`, `idle_seconds` and `send_seconds` detect stalls. They are extended while a slow transfer
    makes progress.
    """

    connect_seconds: float = 10.0
    """Time allowed for the TCP connection, TLS and the WebSocket upgrade together, when dialling a peer."""
    handshake_seconds: float = 10.0
    """Time allowed for a peer to prove its identity.

    For an inbound connection it starts when the socket is accepted, and for an outbound one after the
    WebSocket upgrade.
    """
    ping_interval_seconds: float = 30.0
    """Time between pings. No new ping is sent while one is unanswered."""
    pong_seconds: float = 120.0
    """Time allowed for a peer to answer a ping. Time in which this node is not reading from the peer does not count."""
    idle_seconds: float = 90.0
    """Longest time that a peer may send nothing while this node is reading."""
    send_seconds: float = 60.0
    """Longest time that a peer may read nothing of a frame."""
    close_seconds: float = 2.0
    """Time allowed for flushing the send queue and closing the WebSocket."""
    lowest_bytes_per_second: float = LOWEST_BYTES_PER_SECOND
    """The minimum transfer rate. A transfer at this rate or faster does not time out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionLimits:
    """Limits on the number of inbound connections and on each connection's send queue."""

    max_inbound: int = MAX_INBOUND
    max_pending_inbound: int = MAX_PENDING_INBOUND
    """Maximum number of inbound sockets that are still in the handshake. They do not count towards `max_inbound`."""
    max_pending_per_source: int = MAX_PENDING_PER_SOURCE
    """Maximum number of inbound sockets in the handshake from one address range, such as an IPv4 /16."""
    send_queue_bytes: int = SEND_QUEUE_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class Limit:
    """One limit of the node's networking, such as a message size or a timeout, described for the documentation.

    `scope` is "protocol" if all nodes must use the same value, and "policy" if each node can choose its own.
    """

    name: str
    value: float
    unit: str
    scope: str
    meaning: str


def _protocol(name: str, value: float, unit: str, meaning: str) -> Limit:
    return Limit(name=name, value=value, unit=unit, scope="protocol", meaning=meaning)


def _policy(name: str, value: float, unit: str, meaning: str) -> Limit:
    return Limit(name=name, value=value, unit=unit, scope="policy", meaning=meaning)


_TIMEOUTS: Final = Timeouts()

LIMITS: Final[tuple[Limit, ...]] = (
    _protocol("frame", MAX_FRAME_BYTES, "bytes", "largest WebSocket message of any type"),
    _protocol("statement", MAX_STATEMENT_BYTES, "bytes", "one encoded statement"),
    _protocol("headers", MAX_HEADERS, "items", "signed headers in one Headers"),
    _protocol("locator", MAX_LOCATOR_HASHES, "items", "block hashes in one GetHeaders"),
    _protocol("body-leaves", MAX_BODY_LEAVES, "items", "leaves in one BodyChunk, AnnounceBlock or Leaves"),
    _protocol(
        "inventory", MAX_INVENTORY, "items", "leaves in Inventory, GetStatements, Statements, NotFound"
    ),
    _protocol("addresses", MAX_ADDRESSES, "items", "addresses in one Addresses"),
    _protocol("shared", MAX_SHARED_ADDRESSES, "items", "addresses in one ShareAddresses"),
    _protocol("host", MAX_HOST_BYTES, "bytes", "host text of an address"),
    _protocol("user-agent", MAX_USER_AGENT_BYTES, "bytes", "user agent text of a Hello"),
    _protocol("reason", MAX_REASON_BYTES, "bytes", "reason code of a Disconnect"),
    _protocol("detail", MAX_DETAIL_BYTES, "bytes", "detail text of a Disconnect"),
    _protocol("file", MAX_FILE_BYTES, "bytes", "one image file in Files"),
    _protocol("files-listed", MAX_FILES_LISTED, "items", "images covered by one HeldFiles"),
    _protocol("files-asked", MAX_FILES_ASKED, "items", "files in one request or reply"),
    _protocol("file-chunk", MAX_FILE_CHUNK_BYTES, "bytes", "data in one Files or SetFiles"),
    _policy("orphans", MAX_ORPHANS, "items", "statements waiting for another; oldest evicted first"),
    _policy("orphan-bytes", MAX_ORPHAN_BYTES, "bytes", "total size of orphan statements"),
    _policy("in-flight", MAX_IN_FLIGHT, "items", "unanswered body requests to one peer"),
    _policy("in-flight-bytes", MAX_IN_FLIGHT_BYTES, "bytes", "bodies under way from all peers together"),
    _policy(
        "announcers", MAX_ANNOUNCERS, "connections", "peers that are asked to announce blocks with leaves"
    ),
    _policy("headers-ahead", MAX_HEADERS_AHEAD, "items", "headers above the tip that one peer is asked for"),
    _policy("presync-headers", MAX_PRESYNC_HEADERS, "items", "low-work headers buffered for one peer"),
    _policy("presync-bits", MAX_PRESYNC_BITS, "items", "commitment bits to one peer's low-work headers"),
    _policy("inbound", MAX_INBOUND, "connections", "authenticated inbound connections"),
    _policy("pending-inbound", MAX_PENDING_INBOUND, "connections", "inbound sockets in the handshake"),
    _policy("pending-per-source", MAX_PENDING_PER_SOURCE, "connections", "the same, from one network group"),
    _policy("outbound", MAX_OUTBOUND, "connections", "outbound connections that the node seeks itself"),
    _policy("outbound-per-group", OUTBOUND_PER_GROUP, "connections", "outbound, to one public network group"),
    _policy("manual-peers", MAX_MANUAL_PEERS, "connections", "peers that the operator names"),
    _policy("block-relay", MAX_BLOCK_RELAY, "connections", "extra outbound, for blocks and headers only"),
    _policy("anchors", MAX_ANCHORS, "connections", "block-relay peers redialled first after a restart"),
    _policy("feeler", FEELER_SECONDS, "seconds", "between two tests of an address, on average"),
    _policy("protected-group", PROTECTED_BY_GROUP_SHARE, "share", "inbound peers kept for group diversity"),
    _policy("protected-ping", PROTECTED_BY_PING_SHARE, "share", "inbound peers kept for low latency"),
    _policy(
        "protected-statements", PROTECTED_BY_STATEMENTS_SHARE, "share", "inbound peers kept for statements"
    ),
    _policy("protected-blocks", PROTECTED_BY_BLOCKS_SHARE, "share", "inbound peers kept for new blocks"),
    _policy("protected-age", PROTECTED_BY_AGE_SHARE, "share", "remaining inbound peers kept for age"),
    _policy("new-buckets", NEW_ADDRESS_BUCKETS, "items", "buckets of untried addresses"),
    _policy("source-buckets", ADDRESS_SOURCE_BUCKETS, "items", "new buckets one source group can fill"),
    _policy("tried-buckets", ADDRESS_TRIED_BUCKETS, "items", "buckets of addresses that worked"),
    _policy("group-buckets", ADDRESS_TRIED_GROUP_BUCKETS, "items", "tried buckets one group can fill"),
    _policy("slots", ADDRESS_SLOTS, "items", "addresses in one bucket"),
    _policy("tests", MAX_TRIED_TESTS, "items", "address collisions waiting for a test"),
    _policy("horizon", ADDRESS_HORIZON_SECONDS, "seconds", "until an unseen address is stale"),
    _policy("answered", ADDRESSES_ANSWERED, "items", "addresses in one answer of this node"),
    _policy("answered-share", ADDRESSES_ANSWERED_SHARE, "share", "of the address book in one answer"),
    _policy("told", ADDRESSES_PER_SECOND, "items/s", "unsolicited addresses from one peer, on average"),
    _policy("relayed-to", ADDRESS_RELAY_PEERS, "connections", "peers to which a new address is relayed"),
    _policy("bans", MAX_BANS, "items", "bans that are kept"),
    _policy("ban-reason", MAX_BAN_REASON_BYTES, "bytes", "text of a ban's reason"),
    _policy("ban", BAN_SECONDS, "seconds", "ban for a broken rule of the chain"),
    _policy("protocol-ban", PROTOCOL_BAN_SECONDS, "seconds", "ban for faults on the wire"),
    _policy("ban-score", BAN_SCORE, "points", "offence score at which a peer is banned"),
    _policy("offence", OFFENCE_SECONDS, "seconds", "until an offence no longer counts"),
    _policy("scored-peers", MAX_SCORED_PEERS, "items", "peers whose offences are remembered"),
    _policy("equivocators", MAX_EQUIVOCATORS, "items", "keys whose equivocations are shown"),
    _policy("equivocations", MAX_EQUIVOCATIONS_PER_KEY, "items", "equivocations counted for one key"),
    _policy("statements-seen", MAX_STATEMENTS_SEEN, "items", "statements kept to detect equivocation"),
    _policy("send-queue", SEND_QUEUE_BYTES, "bytes", "frames queued for one connection"),
    _policy("send-total", SEND_TOTAL_BYTES, "bytes", "frames queued over all connections"),
    _policy("chunk", CHUNK_BYTES, "bytes", "size up to which a BodyChunk or Statements is filled"),
    _policy("pace", PACE_SHARE, "share", "of a type's rate that a sender uses itself"),
    _policy("file-peers", FILE_PEERS_ASKED, "connections", "peers that are asked which images they hold"),
    _policy("file-requests", MAX_FILE_REQUESTS, "connections", "peers with an open image request"),
    _policy("set-requests", MAX_SET_REQUESTS, "items", "unanswered GetSetFiles to one peer"),
    _policy("file-burst", FILE_BURST_BYTES, "bytes", "file data served to a peer without delay"),
    _policy("file-rate", FILE_BYTES_PER_SECOND, "bytes/s", "file data served after the burst"),
    _policy("connect", _TIMEOUTS.connect_seconds, "seconds", "TCP, TLS and upgrade"),
    _policy("handshake", _TIMEOUTS.handshake_seconds, "seconds", "until the identity is proven"),
    _policy("ping-interval", _TIMEOUTS.ping_interval_seconds, "seconds", "between two pings"),
    _policy("pong", _TIMEOUTS.pong_seconds, "seconds", "for an otherwise active peer to answer a ping"),
    _policy("idle", _TIMEOUTS.idle_seconds, "seconds", "longest silence of a peer"),
    _policy("send", _TIMEOUTS.send_seconds, "seconds", "longest time that a peer reads nothing"),
    _policy("lowest-rate", LOWEST_BYTES_PER_SECOND, "bytes/s", "at which a frame does not time out"),
    _policy("close", _TIMEOUTS.close_seconds, "seconds", "for closing a connection cleanly"),
    _policy("http-body", MAX_HTTP_BODY_BYTES, "bytes", "body of one API request"),
    _policy("http-line", MAX_HTTP_LINE_BYTES, "bytes", "request line on either port"),
    _policy("http-field", MAX_HTTP_FIELD_BYTES, "bytes", "one HTTP header on the peer port"),
    _policy("http-headers", MAX_HTTP_HEADERS, "items", "HTTP headers of one request on either port"),
    _policy("api-field", MAX_API_FIELD_BYTES, "bytes", "one HTTP header on the API's port"),
    _policy("api-head", MAX_API_HEAD_BYTES, "bytes", "request line and all headers on the API's port"),
)
"""All limits with their meanings, used by the documentation and the tests."""

SMALLEST_LIMIT_BYTES: Final = 2**20
"""Every node accepts uploaded image files up to this size. A node is asked for its own limit only if a file is larger."""
