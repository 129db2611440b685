from facechain.node.image_store.due.find_missing_images import (
    BLOCKS_IN_VAIN_MAX,
    PATIENCE_SECONDS,
    PortraitSearches,
)


def test_a_search_goes_on_while_files_arrive():
    searches, late = PortraitSearches(), PATIENCE_SECONDS + 1
    for height in (1, 2):
        searches.on_searched(height, got=0, now=0)
    assert not searches.is_given_up(1, 1)
    searches.on_searched(2, got=1, now=1)
    assert [searches.is_given_up(height, late) for height in (1, 2, 3)] == [True, False, False]


def test_a_starting_node_asks_only_about_the_newest_blocks_and_about_replaced_ones():
    searches, height = PortraitSearches(), 10_000
    while not searches.is_given_up(height, 0):
        searches.on_searched(height, got=0, now=0)
        height -= 1
    assert 10_000 - height == BLOCKS_IN_VAIN_MAX + 1
    searches.on_new_blocks(5)
    assert [searches.was_in_vain(height) for height in (4, 5, 10_000)] == [True, False, False]
