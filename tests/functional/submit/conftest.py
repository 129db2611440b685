"""A terminal at which a command can ask its questions."""

import io
import sys

import pytest

from facechain.cli.main import run


@pytest.fixture
def typed(image_node, tmp_path, monkeypatch, capsys):
    """Return a function that runs a command at a terminal, with an answer at hand, and returns what was printed."""
    monkeypatch.chdir(tmp_path)

    def command(*arguments, answer="", code=0, is_piped=False):
        height, keyboard = len(image_node.node.chain.tree.active), io.StringIO(f"{answer}\n")
        keyboard.isatty = lambda: True
        with monkeypatch.context() as terminal:
            terminal.setattr(sys, "stdin", keyboard)
            terminal.setattr(sys.stderr, "isatty", lambda: True)
            terminal.setattr(sys.stdout, "isatty", lambda: not is_piped)
            found = run(list(arguments))
        text = "".join(reversed(capsys.readouterr()))
        assert found == code, text
        if code:
            assert (len(image_node.node.chain.tree.active), image_node.waiting()) == (height, [])
        return text

    return command
