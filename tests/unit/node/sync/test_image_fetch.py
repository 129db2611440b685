"""Fetching image files from peers: whom the machine asks, what it takes, and when it gives up."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from facechain.consensus.base.hashing import sha256
from facechain.node.sync.actions import Punish, Send
from facechain.node.sync.image_fetch import FetchLimits, FileDelivery, FileFetch, WantedFiles, set_bits
from facechain.node.wire.length_prefixed_files import join_objects
from facechain.node.wire.limits import MAX_FILE_BYTES, MAX_FILE_CHUNK_BYTES
from facechain.node.wire.messages import Files, GetFiles, GetHeldFiles, HeldFiles
from facechain.node.wire.reply_packing import cut_files

BLOCK = b"\x07" * 32
FIRST, SECOND, THIRD = 1, 2, 3
LIMITS = FetchLimits(first_request=4)


def make_files(count):
    return {sha256(data): data for data in (b"picture %d" % number for number in range(count))}


def wanted(files, *, height=5):
    block = BLOCK if height == 5 else bytes([height]) * 32
    return WantedFiles(
        block_hash=block, start=0, height=height, time_s=height, missing=dict(enumerate(files))
    )


def holds(*numbers):
    return HeldFiles(block_hash=BLOCK, start=0, held=set_bits(numbers))


def question(actions, peer):
    """Return what a peer is asked for, which must be all that there is to do."""
    (action,) = actions
    assert isinstance(action, Send)
    assert isinstance(action.message, GetFiles)
    assert action.peer == peer
    return action.message


def make(*peers, limits=LIMITS):
    fetch = FileFetch(limits=limits)
    for peer in peers:
        fetch.on_connected(peer)
    return fetch


def run(fetch, peers, actions):
    """Let peers answer until nobody is asked any more; return all that came."""
    got = {}
    while actions:
        action = actions.pop(0)
        assert isinstance(action, Send), action
        files = peers[action.peer]
        if isinstance(action.message, GetHeldFiles):
            everything = next(search.wanted.missing for search in fetch._searches.values())
            numbers = [number for number, name in everything.items() if name in files]
            actions += fetch.on_held_files(action.peer, holds(*numbers), 0.0)
        elif isinstance(action.message, GetFiles):
            more, delivery = fetch.on_files(action.peer, cut_files(action.message, files.get), 0.0)
            got |= {} if delivery is None else delivery.files
            actions += [*more, *fetch.on_kept(action.peer, 0.0)]
    return got


def test_files_come_from_whoever_has_them():
    files = make_files(30)
    names = list(files)
    fetch = make(FIRST, SECOND, THIRD)
    left = {name: files[name] for name in names[:20]}
    right = {name: files[name] for name in names[15:28]}
    actions = fetch.want(wanted(files), 0.0)
    assert actions == [Send(peer, GetHeldFiles(block_hash=BLOCK, start=0)) for peer in (FIRST, SECOND, THIRD)]
    assert run(fetch, {FIRST: left, SECOND: right, THIRD: {}}, actions) == left | right
    (done,) = fetch.finished
    assert (done.got, done.left) == (28, 2)
    assert not fetch.searches


@pytest.mark.slow
@settings(max_examples=25)
@given(
    st.lists(
        st.tuples(st.sets(st.sampled_from((FIRST, SECOND, THIRD))), st.booleans()), min_size=1, max_size=12
    )
)
def test_whoever_has_what_all_of_it_comes_and_nothing_else(held):
    large = MAX_FILE_CHUNK_BYTES + 7
    made = [b"%d" % number + bytes(large * is_large) for number, (_, is_large) in enumerate(held)]
    files = {sha256(data): data for data in made}
    peers = {
        peer: {sha256(data): data for data, (holders, _) in zip(made, held, strict=True) if peer in holders}
        for peer in (FIRST, SECOND, THIRD)
    }
    fetch = make(*peers)
    everything = peers[FIRST] | peers[SECOND] | peers[THIRD]
    assert run(fetch, peers, fetch.want(wanted(files), 0.0)) == everything
    (done,) = fetch.finished
    assert done.left == len(files) - len(everything)


def test_a_file_that_is_larger_than_a_message_comes_in_parts():
    large = bytes(MAX_FILE_CHUNK_BYTES * 2 + 5)
    files = {sha256(large): large, **make_files(3)}
    fetch = make(FIRST)
    assert run(fetch, {FIRST: files}, fetch.want(wanted(files), 0.0)) == files


def test_a_peer_that_claims_more_than_it_has_is_not_asked_for_ever():
    files = make_files(9)
    fetch = make(FIRST)
    fetch.want(wanted(files), 0.0)
    actions = fetch.on_held_files(FIRST, holds(*range(9)), 0.0)
    assert run(fetch, {FIRST: {}}, actions) == {}
    assert fetch.finished[0].left == 9


WRONG = {
    "other bytes": lambda name: Files(files=(name,), size=0, data=join_objects([b"other"])),
    "a file nobody asked for": lambda _: Files(
        files=(sha256(b"other"),), size=0, data=join_objects([b"other"])
    ),
    "fewer files than names": lambda name: Files(files=(name,), size=0, data=b""),
    "half a file": lambda name: Files(files=(name,), size=0, data=b"\0\0\0\x09abc"),
    "an empty part": lambda name: Files(files=(name,), size=10, data=b""),
    "a part that ends wrongly": lambda name: Files(files=(name,), size=3, data=b"abc"),
    "a file that is too large": lambda name: Files(files=(name,), size=MAX_FILE_BYTES + 1, data=b"a"),
}


@pytest.mark.parametrize("what", WRONG)
def test_who_sends_anything_else_is_punished_and_others_are_asked(what):
    files = make_files(2)
    fetch = make(FIRST, SECOND)
    fetch.want(wanted(files), 0.0)
    asked = question(fetch.on_held_files(FIRST, holds(0, 1), 0.0), FIRST)
    assert fetch.on_held_files(SECOND, holds(0, 1), 0.0) == []
    (punished,), delivery = fetch.on_files(FIRST, WRONG[what](asked.files[0]), 0.0)
    assert isinstance(punished, Punish)
    assert (punished.peer, punished.reason, delivery) == (FIRST, "bad-file", None)
    assert question(fetch.on_disconnected(FIRST, 0.0), SECOND) == asked


def test_a_peer_owes_one_answer_and_few_peers_owe_one():
    files = make_files(40)
    fetch = make(*range(6))
    fetch.want(wanted(files), 0.0)
    sent = [action for peer in range(6) for action in fetch.on_held_files(peer, holds(*range(40)), 0.0)]
    assert [action.peer for action in sent if isinstance(action, Send)] == [0, 1, 2, 3]
    asked = [
        name
        for action in sent
        if isinstance(action, Send) and isinstance(action.message, GetFiles)
        for name in action.message.files
    ]
    assert len(asked) == len(set(asked)) == 16
    few = question([sent[0]], 0).files[:2]
    answer = Files(files=few, size=0, data=join_objects(files[name] for name in few))
    _, delivery = fetch.on_files(0, answer, 0.0)
    assert delivery == FileDelivery(wanted=wanted(files), files={name: files[name] for name in few})
    assert fetch.on_tick(0.1) == [], "those that came are not on disk yet"
    assert len(question(fetch.on_kept(0, 0.2), 0).files) == 4


def test_slow_peers_do_not_keep_all_places():
    fetch = make(FIRST, SECOND, limits=replace(LIMITS, requests=1, first_request=1))
    files = make_files(9)
    fetch.want(wanted(files), 0.0)
    asked = question(fetch.on_held_files(FIRST, holds(*range(9)), 0.0), FIRST)
    assert fetch.on_held_files(SECOND, holds(*range(9)), 0.0) == []
    fetch.on_files(FIRST, cut_files(asked, files.get), 20.0)
    question(fetch.on_kept(FIRST, 20.0), SECOND)


def test_silence_lets_others_be_asked_and_a_late_answer_still_counts():
    files = make_files(2)
    names = tuple(files)
    fetch = make(FIRST, SECOND)
    fetch.want(wanted(files), 0.0)
    fetch.on_held_files(FIRST, holds(0, 1), 0.0)
    fetch.on_held_files(SECOND, holds(0, 1), 0.0)
    assert fetch.on_tick(LIMITS.files_timeout - 1) == []
    assert question(fetch.on_tick(LIMITS.files_timeout), SECOND).files == names
    late = Files(files=names[:1], size=0, data=join_objects([files[names[0]]]))
    _, delivery = fetch.on_files(FIRST, late, 40.0)
    assert delivery is not None
    everything = Files(files=names, size=0, data=join_objects(files.values()))
    _, delivery = fetch.on_files(SECOND, everything, 41.0)
    assert delivery is not None
    assert list(delivery.files) == [names[1]], "the other one is here"


def test_who_does_not_say_what_it_holds_is_not_waited_for():
    fetch = make(FIRST)
    fetch.want(wanted(make_files(1)), 0.0)
    fetch.on_tick(LIMITS.held_timeout)
    assert fetch.finished[0].left == 1
    assert fetch.on_held_files(FIRST, holds(0), 11.0) == []


def test_newer_blocks_go_first_and_single_files_before_all():
    fetch = make(FIRST, limits=replace(LIMITS, requests=1))
    old, new, single = make_files(1), make_files(2), make_files(3)
    fetch.want(wanted(old), 0.0)
    fetch.want(wanted(new, height=9), 0.0)
    newer = HeldFiles(block_hash=bytes([9]) * 32, start=0, held=b"\xc0")
    assert question(fetch.on_held_files(FIRST, newer, 0.0), FIRST).files == tuple(new)
    fetch.on_held_files(FIRST, holds(0), 0.0)
    name = list(single)[2]
    fetch.want(replace(wanted(old, height=1), missing={0: name}, is_single=True), 0.0)
    fetch.on_files(FIRST, Files(files=(), size=0, data=b""), 0.0)
    assert question(fetch.on_kept(FIRST, 0.0), FIRST).files == (name,)


def test_without_room_lists_of_older_blocks_are_dropped():
    fetch = make(FIRST)
    fetch.want(wanted(make_files(1)), 0.0)
    fetch.want(wanted(make_files(1), height=9), 0.0)
    fetch.drop(range(9))
    assert fetch.searches == 1


def test_a_block_is_finished_with_the_last_of_its_lists():
    names = list(make_files(6))
    lists = [replace(wanted(names[start : start + 2]), start=start) for start in (0, 2, 4)]
    fetch = make(FIRST)
    for item in lists:
        fetch.want(item, 0.0)
    fetch.want(wanted(names, height=6), 0.0)
    for start in (0, 4):
        fetch.on_held_files(FIRST, replace(holds(), start=start), 0.0)
    assert not fetch.finished
    fetch.on_held_files(FIRST, replace(holds(), start=2), 0.0)
    (done,) = fetch.finished
    assert (done.wanted.height, done.got, done.left) == (5, 0, 6)
    fetch.finished.clear()
    for item in lists[:2]:
        fetch.want(item, 0.0)
    fetch.on_held_files(FIRST, holds(), 0.0)
    fetch.drop(range(6))
    fetch.want(lists[2], 0.0)
    fetch.on_held_files(FIRST, replace(holds(), start=4), 0.0)
    assert [item.left for item in fetch.finished] == [2], "what was dropped does not count"


@pytest.mark.parametrize("first_byte", [b"\0", b"!"], ids=["honest", "forged"])
def test_another_connection_continues_a_file_and_is_not_blamed_for_its_start(first_byte):
    large = bytes(MAX_FILE_CHUNK_BYTES * 2 + 5)
    files, fetch = {sha256(large): large}, make(FIRST)
    fetch.want(wanted(files), 0.0)
    asked = question(fetch.on_held_files(FIRST, holds(0), 0.0), FIRST)
    fetch.on_files(FIRST, cut_files(asked, lambda _: first_byte + large[1:]), 0.0)
    fetch.on_kept(FIRST, 0.0)
    fetch.on_disconnected(FIRST, 0.0)
    fetch.on_connected(SECOND)
    fetch.want(wanted(files), 0.0)
    actions = fetch.on_held_files(SECOND, holds(0), 0.0)
    assert question(actions, SECOND).start == MAX_FILE_CHUNK_BYTES
    assert run(fetch, {SECOND: files}, actions) == files


def test_a_slow_transfer_extends_a_request_by_the_time_of_one_reply():
    fetch = make(FIRST, SECOND)
    fetch._peers[FIRST].clock.is_transferring = lambda: True
    asked = question(fetch.want(replace(wanted(make_files(1)), is_single=True), 0.0), FIRST)
    assert fetch.on_tick(LIMITS.files_timeout + 63.0) == []
    assert question(fetch.on_tick(LIMITS.files_timeout + 64.0), SECOND) == asked


def test_a_forged_part_that_is_longer_than_the_file_does_not_hide_it():
    files, fetch = make_files(1), make(FIRST, SECOND)
    asked = question(fetch.want(replace(wanted(files), is_single=True), 0.0), FIRST)
    fetch.on_files(FIRST, cut_files(asked, lambda _: bytes(MAX_FILE_BYTES)), 0.0)
    assert run(fetch, {SECOND: files}, fetch.on_disconnected(FIRST, 0.0)) == files


def test_a_peer_without_the_file_does_not_cost_its_received_part():
    large = bytes(MAX_FILE_CHUNK_BYTES + 5)
    files, fetch = {sha256(large): large}, make(FIRST, SECOND, THIRD)
    asked = question(fetch.want(replace(wanted(files), is_single=True), 0.0), FIRST)
    fetch.on_files(FIRST, cut_files(asked, files.get), 0.0)
    actions = fetch.on_disconnected(FIRST, 0.0)
    assert fetch.is_arriving(sha256(large))
    only_the_end = {sha256(large): b"!" * MAX_FILE_CHUNK_BYTES + bytes(5)}
    assert run(fetch, {SECOND: {}, THIRD: only_the_end}, actions) == files


def test_a_slow_transfer_holds_back_no_file_that_an_idle_peer_has():
    fetch = make(FIRST, SECOND)
    fetch._peers[FIRST].clock.is_transferring = lambda: True
    fetch.want(wanted(make_files(1)), 0.0)
    asked = question(fetch.on_held_files(FIRST, holds(0), 0.0), FIRST)
    fetch.on_held_files(SECOND, holds(0), 0.0)
    assert question(fetch.on_tick(LIMITS.files_timeout), SECOND) == asked
