from facechain.node.mining.recent_peers import FILE_NAME, KEPT_DAYS, PEERS_MAX, RecentPeers


def test_peers_are_kept_until_they_have_stayed_away(tmp_path):
    RecentPeers(tmp_path).note([b"a", b"b"], day=1)
    RecentPeers(tmp_path).note([b"b"], day=KEPT_DAYS)
    assert RecentPeers(tmp_path).keys == {b"a", b"b"}
    RecentPeers(tmp_path).note([], day=KEPT_DAYS + 1)
    assert RecentPeers(tmp_path).keys == {b"b"}


def test_strangers_do_not_push_a_known_peer_out(tmp_path):
    recent = RecentPeers(tmp_path)
    recent.note([b"known"], day=1)
    recent.note([bytes([number]) for number in range(100)], day=2)
    assert (b"known" in recent.keys, len(recent.keys)) == (True, PEERS_MAX)


def test_a_damaged_file_names_no_peer(tmp_path):
    (tmp_path / FILE_NAME).write_text("[]")
    assert RecentPeers(tmp_path).keys == set()
