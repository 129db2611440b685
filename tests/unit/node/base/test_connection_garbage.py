"""The collector runs after connections end, and not otherwise."""

import gc

from facechain.node.base.connection_garbage import FULL_PAUSE_SECONDS, ConnectionGarbage


def test_full_collections_are_spaced_out_but_not_forgotten(monkeypatch):
    generations, garbage = [], ConnectionGarbage()
    monkeypatch.setattr(gc, "collect", lambda generation=2: generations.append(generation))
    garbage.collect(0.0)
    assert generations == []
    for now in (0.0, FULL_PAUSE_SECONDS / 2):
        garbage.note_ended()
        garbage.collect(now)
    assert generations == [1, 2, 1]
    garbage.collect(1_000.0)
    garbage.collect(2_000.0)
    assert generations == [1, 2, 1, 2]
