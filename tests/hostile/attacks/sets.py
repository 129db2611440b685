"""Attacks on a mirror by a peer that claims to have a published image before any honest node has it."""

import asyncio
from typing import Final

from facechain.node.wire import messages as wire
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES
from hostile.arena import BYSTANDER, Arena
from hostile.attacker import Answer, Peer, silent
from hostile.registry import IGNORED, Seen, attack
from support.pictures import Picture, noise_picture, picture_batch

SECONDS: Final = 25.0
TRICKLE_SECONDS: Final = 2.0


def reply(size: int, data: bytes) -> wire.SetFiles:
    return wire.SetFiles(sizes=(size.to_bytes(wire.SIZE_BYTES, "big"),), data=data)


async def lure(arena: Arena, answer: Answer) -> tuple[Peer, Picture]:
    """Register an image without uploading it, and connect a peer that answers the requests for it with `answer`."""
    picture = noise_picture(arena.random.getrandbits(32), side=500)

    def on_request(request: wire.GetSetFiles) -> wire.Message | bytes | None:
        if request.files == (picture.file_hash,):
            return answer(request)
        return wire.SetFiles(sizes=(bytes(wire.SIZE_BYTES),) * len(request.files), data=b"")

    peer = await arena.join({wire.GetSetFiles: on_request})
    payload, header = picture_batch([picture])
    sequence = (await arena.learn()).sequence(BYSTANDER)
    async with arena.client(arena.miner) as client:
        await client.submit(arena.sign(BYSTANDER, payload, sequence=sequence, batch=header))
    if not await peer.until(lambda: requests(peer, picture), SECONDS):
        raise RuntimeError("the mirror did not ask for the image")
    return peer, picture


def requests(peer: Peer, picture: Picture) -> list[wire.GetSetFiles]:
    return [item for item in peer.all(wire.GetSetFiles) if item.files == (picture.file_hash,)]


async def damage_after_upload(arena: Arena, picture: Picture) -> str:
    """Upload the image to an honest peer, and say what is wrong if the mirror does not get it."""
    async with arena.client(arena.miner) as client:
        await client.put_objects([picture.data])
    name = picture.file_hash.hex()
    stored = arena.victim.data_dir / "objects" / name[:2] / name

    async def is_stored() -> bool:
        return stored.exists() and stored.read_bytes() == picture.data

    return "" if await arena.within(is_stored, SECONDS) else "the mirror did not get the image"


@attack(expects="bad-file", bans=True, scaled=True, without="file-hashes")
async def wrong_bytes_for_a_mirror(arena: Arena) -> Seen:
    """A peer that sends a mirror other bytes than those of a published image."""
    peer, picture = await lure(arena, lambda _request: reply(1_000, bytes(1_000)))
    reason = await arena.reason(peer, 5)
    return Seen(reason=reason, damage=await damage_after_upload(arena, picture))


@attack(expects=IGNORED, scaled=True, without="file-sizes")
async def false_size_for_a_mirror(arena: Arena) -> Seen:
    """A peer that tells a mirror that an image has 256 MiB, and would send that much."""
    peer, picture = await lure(arena, lambda _request: reply(256 << 20, bytes(MAX_FILE_CHUNK_BYTES)))
    if await peer.until(lambda: any(item.start for item in requests(peer, picture)), 3):
        return Seen(reason="", damage="the mirror went on downloading the file")
    return Seen(reason=IGNORED, damage=await damage_after_upload(arena, picture))


@attack(expects=IGNORED, scaled=True, without="file-turns")
async def trickled_file_for_a_mirror(arena: Arena) -> Seen:
    """A peer that sends a mirror a false image of 20 MiB, just quickly enough for no request to time out."""
    peer, picture = await lure(arena, silent)

    async def trickle() -> None:
        answered = 0
        while True:
            await asyncio.sleep(TRICKLE_SECONDS)
            if len(requests(peer, picture)) > answered:
                answered += 1
                await peer.send(reply(20 << 20, bytes(MAX_FILE_CHUNK_BYTES)))

    trickling = asyncio.create_task(trickle())
    try:
        return Seen(reason=IGNORED, damage=await damage_after_upload(arena, picture))
    finally:
        trickling.cancel()
