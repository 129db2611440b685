"""Links are read as people paste them."""

import pytest

from facechain.media.dataset.link import BatchLink, is_public_address, parse_link

BATCH, NETWORK = "ab" * 32, "cd" * 32
LINK = BatchLink(
    node="https://node.example:8443/faces", batch=bytes.fromhex(BATCH), network=bytes.fromhex(NETWORK)
)


@pytest.mark.parametrize(
    "text",
    [
        str(LINK),
        f"\ufeff<{LINK}>.\r\n",
        f"'{LINK}'",
        f"{LINK}&sex=female&page=2#faces",
        f"{LINK.node}/statement/{BATCH.upper()}/?page=2&network={NETWORK.upper()}",
    ],
)
def test_a_pasted_link_gives_the_same_batch(text):
    assert parse_link(text) == LINK


@pytest.mark.parametrize(
    "text",
    [LINK.node, str(LINK)[:-1], str(LINK)[:-64], f"{LINK}&network={BATCH}", f"file:///statement/{BATCH}"],
)
def test_a_cut_or_ambiguous_link_is_refused(text):
    with pytest.raises(ValueError, match="64 hex digits"):
        parse_link(text)


@pytest.mark.parametrize(
    "url", ["https://a:b@node.example", "https://node.example/$(id)", "node.example", "http://a\n"]
)
def test_a_public_address_has_no_password_and_no_command(url):
    assert is_public_address("http://[::1]:7441/")
    assert not is_public_address(url)
