"""Links are read as people paste them."""

from dataclasses import replace
from urllib.parse import quote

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


MIRRORS = ("https://library.example/faces", "http://[::1]:7441")


@pytest.mark.parametrize(
    "fragment",
    [
        f"mirrors={MIRRORS[0]},{MIRRORS[1]}",
        f"mirrors={MIRRORS[0]}/,https://a:b@c.example,,file:///x,{MIRRORS[0]},{MIRRORS[1]}>.",
        quote(f"mirrors={MIRRORS[0]},{MIRRORS[1]}", safe=""),
        "mirrors=" + quote(",".join(MIRRORS), safe=""),
    ],
)
def test_mirrors_follow_the_plain_link_and_unusable_ones_are_ignored(fragment):
    link = parse_link(f"{LINK}#{fragment}")
    assert (link.mirrors, str(link)) == (MIRRORS, str(LINK))
    assert link.with_mirrors == f"{LINK}#mirrors={MIRRORS[0]},{MIRRORS[1]}"


def test_a_link_has_at_most_three_mirrors_and_never_its_own_node():
    assert len(parse_link(f"{LINK}#mirrors=http://a,http://b,http://c,http://d").mirrors) == 3
    assert replace(LINK, mirrors=(LINK.node,)).with_mirrors == str(LINK)


@pytest.mark.parametrize("sign", ["&", "#", "##", "\\#", "\\#\\#", "#%23", "%5C#", "\\&", "&amp;"])
def test_mirrors_are_read_as_a_paper_leaves_them(sign):
    assert parse_link(f"{LINK}{sign}mirrors={','.join(MIRRORS)}") == replace(LINK, mirrors=MIRRORS)


def test_cited_link_has_no_hash_sign_and_may_be_reordered():
    link = replace(LINK, mirrors=MIRRORS)
    bare = replace(link, network=None)
    assert link.cited == f"{LINK}&mirrors={','.join(MIRRORS)}"
    assert [parse_link(text) for text in (bare.cited, f"{bare.cited}&network={NETWORK}#files")] == [
        bare,
        link,
    ]
