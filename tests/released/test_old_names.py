"""Keywords, attributes and methods that were renamed still work by their released names."""

from types import SimpleNamespace
from unittest.mock import create_autospec

import numpy as np
import pytest

from facechain.gan.training.collapse import CollapseWatch
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.listeners import Listeners
from facechain.node.client.submitting.outbox.store import Outbox, OutboxBatch
from facechain.node.client.submitting.upkeep.lost_batches import is_lost
from facechain.node.maintenance.doctor_findings import warning
from facechain.node.store.errors import StoreFull
from facechain.node.store.memory import MemoryStore
from facechain.node.sync.limits_and_peer_state import pending_checkpoint_of
from support.chain import make_genesis


def test_a_function_takes_its_old_keyword_but_not_both_names() -> None:
    finding = warning("clock", "behind", cure="set it")
    assert finding == warning("clock", "behind", advice="set it")
    assert finding.cure == finding.advice == "set it"
    with pytest.raises(TypeError, match="advice"):
        warning("clock", "behind", cure="set it", advice="wait")


async def test_a_coroutine_function_with_an_old_keyword_is_still_recognised_as_one(tmp_path) -> None:
    unsent = OutboxBatch(tmp_path)

    assert await is_lost(None, group=unsent) is False
    assert await create_autospec(is_lost, return_value=True)(None, group=unsent)


async def test_old_attributes_can_be_read_and_set() -> None:
    chain = ActiveChain.open(MemoryStore.open(), make_genesis())
    async with ChainWriter.open(chain, lambda: 7) as writer:
        seen, error = [], StoreFull("no space left")
        writer.trouble_changed.subscribe(lambda: seen.append(writer.trouble))
        writer.note_trouble(error)
        assert (seen, writer.trouble_since_ms) == ([error], 7)
        writer.trouble = None
        assert writer.store_error is None
    assert chain.call is None
    assert pending_checkpoint_of(SimpleNamespace(call="a checkpoint")) == "a checkpoint"


def test_an_override_with_the_old_name_is_called_and_can_call_super(tmp_path) -> None:
    class Doubled(Listeners):
        def tell(self, number):
            super().tell(2 * number)

    class Extra:
        def groups(self):
            return (*super().groups(), "extra")

    class MixedIn(Extra, Outbox):
        pass

    listeners, heard = Doubled("counting"), []
    listeners.subscribe(heard.append)
    listeners.notify(1)
    listeners.tell(2)
    assert heard == [2, 4]
    assert MixedIn(tmp_path).batches() == ("extra",)


def test_a_class_that_only_inherits_a_mixin_does_not_hide_the_override_of_its_sibling(tmp_path) -> None:
    class Extra:
        def groups(self):
            return ("extra",)

    class MixedIn(Extra, Outbox):
        pass

    class Plain(MixedIn):
        pass

    class Longer(MixedIn):
        def groups(self):
            return (*super().groups(), "more")

    class Both(Plain, Longer):
        pass

    assert Both(tmp_path).groups() == Both(tmp_path).batches() == ("extra", "more")


def test_the_old_name_reaches_an_override_with_the_new_name() -> None:
    class Fixed(CollapseWatch):
        def check_samples(self, samples, *, images_seen):
            return 0.5

    assert Fixed(1.0).look(np.zeros((2, 4, 4, 3), np.uint8), images_seen=1) == 0.5
