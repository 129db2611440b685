"""Named tokens: made, used at a running node by their scope, and taken back."""

from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.api.auth.named_tokens import Tokens
from support.api import bearer, serve
from support.commands import Capture, failure, output


async def test_a_token_opens_what_its_scope_says_until_it_is_dropped(tmp_path: Path, capsys: Capture) -> None:
    made = {}
    for scope in ("read", "submit", "admin"):
        assert (
            run(["node", "token", "new", f"for-{scope}", "--scope", scope, "--data-dir", str(tmp_path)]) == 0
        )
        made[scope] = capsys.readouterr().out.strip()
    assert all(
        token not in path.read_text() for token in made.values() for path in (tmp_path / "tokens").iterdir()
    )
    async with serve(tokens=Tokens(tmp_path / "tokens"), read_token=True) as served:

        async def allowed(token: str | None) -> set[str]:
            seen = set()
            for scope, method, path in (
                ("read", "GET", "/v1/status"),
                ("submit", "POST", "/v1/statements"),
                ("admin", "DELETE", "/v1/bans?peer=192.0.2.1"),
            ):
                url = served.server.url + path
                async with served.session.request(method, url, headers=bearer(token)) as response:
                    if response.status != 401:
                        seen.add(scope)
            return seen

        assert [await allowed(made[scope]) for scope in made] == [{"read"}, {"read", "submit"}, {"admin"}]
        assert await allowed("0" * 64) == await allowed(None) == set()
        assert run(["node", "token", "drop", "for-read", "--data-dir", str(tmp_path)]) == 0
        assert await allowed(made["read"]) == set()
        (tmp_path / "tokens/damaged.json").write_text("{")
        assert await allowed(made["submit"]) == {"read", "submit"}


def test_tokens_are_listed_by_name_and_bad_names_are_refused(tmp_path: Path, capsys: Capture) -> None:
    there = ("--data-dir", str(tmp_path))
    assert output(capsys, "node", "token", "list", *there) == []
    assert run(["node", "token", "new", "museum", *there]) == 0
    capsys.readouterr()
    assert output(capsys, "node", "token", "list", *there) == [
        {"name": "museum", "scope": "submit", "key": None}
    ]
    assert (
        "already exists; choose another name" in failure(capsys, "node", "token", "new", "museum", *there)[1]
    )
    assert failure(capsys, "node", "token", "drop", "other", *there)[0] == 1
    assert "is not a valid token name" in failure(capsys, "node", "token", "new", "../x", *there)[1]
    (tmp_path / "tokens/museum.json").chmod(0o644)
    assert "chmod 600" in failure(capsys, "node", "token", "list", *there)[1]


@pytest.mark.parametrize(
    "content", ["", "{}", "[]", '{"format": "facechain-token-1", "sha256": 1, "scope": "read"}']
)
def test_a_damaged_file_is_named(content: str, tmp_path: Path, capsys: Capture) -> None:
    assert run(["node", "token", "new", "museum", "--data-dir", str(tmp_path)]) == 0
    capsys.readouterr()
    (tmp_path / "tokens/museum.json").write_text(content)
    assert (
        "museum.json is not a token file"
        in failure(capsys, "node", "token", "list", "--data-dir", str(tmp_path))[1]
    )
