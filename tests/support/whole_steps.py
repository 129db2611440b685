"""Does in one call what a node does in several steps, between which it would change threads or write to its store."""


def add_header(tree, sealed):
    """Check a header against its ancestors, unless the tree has it already, and return its node."""
    if tree.get(sealed.hash) is None:
        tree.check_header(sealed)
    return tree.restore(sealed)


def chain_tips(tree):
    """Return every header without children, most work first."""
    leaves = (node for node in tree.nodes.values() if node.newest_child is None)
    return tuple(sorted(leaves, key=lambda node: (-node.chainwork, node.arrival)))


def accept_block(chain, block, *, now_ms, **options):
    """Check and add a whole block, and move to the best tip. `options` are those of `advance`."""
    if not chain.accept_header(block.sealed, now_ms=now_ms).has_body:
        chain.check_new_body(block)
        chain.accept_body(block)
    return chain.advance(**options)


def take_headers(sync, peer, headers, *, now, now_ms):
    """Hand a peer's headers to a synchroniser, and return its actions."""
    sifted = sync.sift_headers(peer, headers, now=now, now_ms=now_ms)
    return sync.store_headers(peer, sifted, now=now, now_ms=now_ms)
