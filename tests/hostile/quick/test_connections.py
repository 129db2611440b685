"""Real connections with the default timeouts: a peer that stalls is dropped, and one that is merely slow is kept."""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress

import aiohttp
import pytest

from facechain.node.wire import messages as wire
from facechain.node.wire.codec import decode, encode
from facechain.node.wire.errors import WireError
from facechain.node.wire.handshake import Handshake
from facechain.node.wire.limits import Timeouts
from facechain.node.wire.slow_transfer import SlowTransfer
from facechain.node.wire.tls import client_context
from facechain.node.wire.transport import connect
from facechain.system.tcp_progress import TcpProgress
from support.deadline import eventually
from support.wire import Failures, listening, local_node, raw_peer

NEWS = wire.Inventory(leaves=(bytes(32),))


@pytest.fixture
async def link(tmp_path, clock):
    """The node's end of a connection, the peer's end, and a queue of the messages or the error that the node reads."""
    opened, received = asyncio.Queue(), asyncio.Queue()

    async def serve(connection):
        opened.put_nowait(connection)
        try:
            while True:
                received.put_nowait(await connection.receive())
        except WireError as error:
            received.put_nowait(error)

    clock.stop()
    async with listening(tmp_path, serve, timeouts=Timeouts()) as listener, raw_peer(listener.port) as peer:
        yield await opened.get(), peer, received
        clock.resume()


@asynccontextmanager
async def upgraded(folder, **options):
    """Open a WebSocket to a peer port, without beginning the handshake."""
    async with (
        listening(folder, Failures().serve, timeouts=Timeouts()) as listener,
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=client_context())) as session,
        session.ws_connect(f"wss://127.0.0.1:{listener.port}/p2p", **options) as websocket,
    ):
        yield websocket


def end_of(connection):
    return None if connection.failure is None else connection.failure.reason


async def test_compression_is_declined(tmp_path):
    async with upgraded(tmp_path, compress=15) as websocket:
        assert websocket.compress == 0


@pytest.mark.parametrize("seconds, is_in_time", [(9, True), (11, False)])
async def test_hello_must_arrive_within_ten_seconds(tmp_path, clock, seconds, is_in_time):
    handshake = Handshake(
        role=wire.HandshakeRole.INITIATOR, local=local_node(2), nonce=bytes(32), certificate_hash=bytes(32)
    )
    clock.stop()
    async with upgraded(tmp_path) as websocket:
        await clock.advance(seconds)
        with suppress(ConnectionError):
            await websocket.send_bytes(*handshake.frames_to_send())
        answer = decode(await websocket.receive_bytes())
        if isinstance(answer, wire.Hello):
            answer = decode(await websocket.receive_bytes())
        clock.resume()
    assert isinstance(answer, wire.Proof if is_in_time else wire.Disconnect)


async def test_silent_listener_is_given_up_after_ten_seconds(clock):
    accepted = asyncio.Queue()
    clock.stop()
    async with await asyncio.start_server(lambda _, out: accepted.put_nowait(out), "127.0.0.1", 0) as server:
        dialing = asyncio.create_task(connect(*server.sockets[0].getsockname(), local=local_node(2)))
        writer = await accepted.get()
        await clock.advance(9)
        was_waiting = not dialing.done()
        await clock.advance(3)
        clock.resume()
        writer.close()
        with pytest.raises(WireError, match="did not respond within 10 s"):
            await dialing
    assert was_waiting


async def test_silent_peer_is_dropped_after_ninety_seconds(link, clock):
    connection, _, _ = link
    await clock.advance(85)
    assert end_of(connection) is None
    await clock.advance(10)
    assert end_of(connection) == "idle-timeout"


@pytest.mark.parametrize("answers, end", [(True, None), (False, "ping-timeout")])
async def test_talking_peer_must_answer_pings(link, clock, answers, end):
    connection, peer, received = link
    for _ in range(12):
        await clock.advance(20)
        if end_of(connection):
            break
        if answers and connection.session.awaits_pong:
            ping = decode(await peer.receive_bytes())
            await peer.send_bytes(encode(wire.Pong(nonce=ping.nonce)))
        await peer.send_bytes(encode(NEWS))
        assert await received.get() == NEWS
    assert end_of(connection) == end


async def test_closing_does_not_wait_for_a_peer_that_ignores_it(link, clock):
    _, peer, received = link
    await peer.send_bytes(b"\xee")
    assert decode(await peer.receive_bytes()).reason == "unknown-message"
    await clock.advance(6)
    assert not received.empty()


async def test_text_message_ends_the_connection(link):
    _, peer, _ = link
    ping = encode(wire.Ping(nonce=1))
    await peer.send_bytes(ping)
    assert decode(await peer.receive_bytes()) == wire.Pong(nonce=1)
    await peer.send_str("text")
    await peer.send_bytes(ping)
    answer = decode(await peer.receive_bytes())
    assert isinstance(answer, wire.Disconnect)
    assert answer.reason == "unexpected-message"


async def test_lost_connection_is_noticed_before_any_timeout(link, clock):
    connection, peer, _ = link
    assert end_of(connection) is None
    clock.resume()
    peer.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
    assert await eventually(lambda: end_of(connection), seconds=4, what="its end") == "connection-lost"


async def test_peer_that_does_not_read_gets_a_bounded_queue_and_is_dropped(link, clock):
    connection, _, _ = link

    async def flood():
        with suppress(WireError):
            for _ in range(64):
                await connection.send(wire.Statements(statements=(bytes(1 << 20),)))

    sending = asyncio.create_task(flood())
    await clock.advance(50)
    assert connection.queued_bytes <= 8 << 20
    assert end_of(connection) is None
    await clock.advance(200)
    assert end_of(connection) == "slow-reader"
    await sending


@pytest.mark.parametrize("bytes_per_second, keeps_up", [(4_096, True), (4_000, False)])
def test_trickled_frame_earns_less_time_than_it_takes(bytes_per_second, keeps_up):
    transfer = SlowTransfer(Timeouts().lowest_bytes_per_second, 0.0)
    for now in (0, 10):
        counters = TcpProgress(received_bytes=now * bytes_per_second, sent_bytes=0, unsent_bytes=0)
        earned_seconds, _ = transfer.count(counters, now)
    assert (earned_seconds >= 10) == keeps_up
