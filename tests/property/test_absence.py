"""Whatever is registered in whichever blocks, a hash is either there or proven absent."""

from hypothesis import given
from hypothesis import strategies as st

from facechain.consensus.audit.absence import AbsenceProof, find_gap
from facechain.consensus.base.kv import MissingNode
from facechain.consensus.pixel_hash_index import RunStack, run_root, sorted_hashes
from support.nodes import DictNodes

HASHES = st.integers(0, 60).map(lambda value: value.to_bytes(32, "big"))
BLOCKS = st.lists(st.lists(HASHES, min_size=1, max_size=20), max_size=20)


class Records:
    """The pixel hashes of blocks 1, 2, …"""

    def __init__(self, blocks):
        self.blocks = blocks

    def joined(self, run):
        return sorted_hashes(item for block in self.blocks[run.first - 1 : run.last] for item in block)

    def runs(self):
        raise MissingNode("only who begins late asks for them")

    def root(self, run):
        return run_root(self.joined(run))


@given(BLOCKS, HASHES)
def test_a_hash_is_registered_or_proven_absent(blocks, wanted):
    records, stack = Records(blocks), RunStack(DictNodes())
    for height, block in enumerate(blocks, start=1):
        stack.add(height, sorted_hashes(block), records)
    runs = stack.runs()
    assert sum(rooted.run.rows for rooted in runs) == sum(map(len, blocks))
    gaps = [find_gap(records.joined(rooted.run), wanted) for rooted in runs]
    if any(wanted in block for block in blocks):
        assert None in gaps
    else:
        AbsenceProof(runs=runs, gaps=tuple(gaps)).check(stack.root(), wanted)
