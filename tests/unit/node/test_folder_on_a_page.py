"""A page shows a stranger's README safely, and a long file list as a few groups."""

import pytest

from facechain.media.dataset.file_list import ListedFile
from facechain.node.explorer.file_groups import group_files
from facechain.node.explorer.readme_html import readme_html, readme_opening, readme_plain_text


@pytest.mark.parametrize(
    "text, expected",
    [
        ("---\nlicense: mit\n---\n# Faces", "<h3>Faces</h3>"),
        ("<img src=x onerror=y>", "<p></p>"),
        ("--- \r\n# a card\r\npretty-name: x\r\n...\r\nFaces", "<p>Faces</p>"),
        ("---\nlicense: mit\n---", ""),
        ("---\nOur faces\n\n---", "<hr /><p>Our faces</p><hr />"),
        ('<p align="center">\n<b title="a > b">Our</b><br>faces</p>', "<p>Our faces </p>"),
        ("<!-- a\n\nb -->\n<style>\np {}\n\n</style>\nc<script>d</script>", "<p>c</p>"),
        ("`<b>` 1 < 2 > 0 <i", "<p><code>&lt;b&gt;</code> 1 &lt; 2 &gt; 0 &lt;i</p>"),
        ("<<b>script>", "<p>&lt;script&gt;</p>"),
        ("![a <b>](https://other.example/a.png)", "<p>a </p>"),
        ("[a](javascript:alert(1))", "<p>[a](javascript:alert(1))</p>"),
        ("[a](../v1/status) [b](data:image/png;base64,AA)", "<p><a>a</a> <a>b</a></p>"),
        (
            "[a](https://lab.example)",
            '<p><a href="https://lab.example" rel="nofollow ugc noopener">a</a></p>',
        ),
        (
            "[a](#known-limits)\n# Known *limits*!",
            '<p><a href="#readme-known-limits">a</a></p><h3 id="readme-known-limits">Known <em>limits</em>!</h3>',
        ),
        (
            "[a](README.md#b-1)\n# b\n# b",
            '<p><a href="#readme-b-1">a</a></p><h3>b</h3><h3 id="readme-b-1">b</h3>',
        ),
        ("[a](#use) [b](//other.example/a) [c](ftp://other.example)", "<p><a>a</a> <a>b</a> <a>c</a></p>"),
        (
            "[a](mailto:b@lab.example?attach=c)",
            '<p><a href="mailto:b@lab.example" title="b@lab.example">a</a></p>',
        ),
        ('`<a data-path="0">`', "<p><code>&lt;a data-path=&quot;0&quot;&gt;</code></p>"),
        ("|a|\n|-:|", "<table><thead><tr><th>a</th></tr></thead></table>"),
    ],
)
def test_readme_loads_nothing_and_keeps_only_safe_links(text, expected):
    assert readme_html(text).replace("\n", "") == expected


@pytest.mark.parametrize(
    "text, expected",
    [
        (
            "---\nlicense: mit\n---\n# Faces\n\nOur *first*\n`set` &amp; more.\n\nNew.\n## Usage\nRun.",
            "Our first set & more. New.",
        ),
        (
            "[![DOI][a]][b] ![build](x.svg)\n\n[Paper][b] | [Code][b]\n\nSee [it][b].\n\n[a]: a.svg\n[b]: https://b",
            "See it.",
        ),
        ('<div align="center">\n<h1>Faces</h1>\n<p>Our <b>set</b></p>\n</div>', "Our set"),
        ("<!-- private\n\nnote -->\nFaces\n=====\n\n- Contents\n\n```\ncode\n```\n> Our set", "Our set"),
        (".. image:: badge.svg\n   :target: ci\n\nFaces\n=====\n\nOur set", "Our set"),
        ("# Faces", ""),
        ("faces " * 100, "faces " * 49 + "faces…"),
        ("顔" * 400, "顔" * 299 + "…"),
    ],
    ids=["markup", "badges", "html", "not prose", "restructured", "only a title", "long", "no spaces"],
)
def test_opening_is_the_first_prose_as_plain_text(text, expected):
    assert readme_opening(text) == expected


@pytest.mark.slow
def test_readme_that_would_take_minutes_is_left_as_plain_text():
    body = "> " * 15 + "# Note\ntext\n"
    text = "---\nlicense: mit\n---\n<b>" + body * 5_000
    assert (readme_html(text), readme_plain_text(text)) == (None, (body * 5_000).strip())
    assert readme_plain_text("a<style>b</style><!-- <i>c</i> -->d") == "ad"


def test_small_readme_cannot_make_a_huge_table():
    assert "<table" not in readme_html("|a" * 300 + "\n" + "|-" * 300 + "\n" + "b\n" * 300)


def test_groups_count_every_file_and_begin_with_the_top_folder():
    paths = ["LICENSE", "labels.csv"]
    for name in ("faces/{}/{}.png", "faces/{}/{}.txt", "masks/{}/{}.png"):
        paths += [name.format(person, number) for person in range(30) for number in range(30)]
    files = [ListedFile(path, bytes(32), 1, path[0] + path[-1] == "fg") for path in sorted(paths)]
    assert [(group.pattern, group.count) for group in group_files(files)] == [
        ("LICENSE", 1),
        ("labels.csv", 1),
        ("faces/*/*.png", 900),
        ("faces/*/*.txt", 900),
        ("masks/*/*.png", 900),
    ]
