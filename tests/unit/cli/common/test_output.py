"""What commands print for people: lists as words, for programs as lists."""

import json
import os
import sys

import pytest

from facechain.cli.common.generator_options import show
from facechain.cli.common.output import emit, emit_report, facts, say
from facechain.cli.errors import report
from facechain.cli.terminal_text import WIDTH, wrapped
from facechain.consensus.base.steps import Command, Step


def test_a_list_is_words_for_people_and_a_list_for_programs(capsys: pytest.CaptureFixture[str]) -> None:
    result: dict[str, object] = {"report": "r.html", "missing": ["faces", "the matrix"], "left_out": []}
    show(result, as_json=False)
    assert capsys.readouterr().out.splitlines() == [
        "report    r.html",
        "missing   faces, the matrix",
        "left out  none",
    ]
    show(result, as_json=True)
    assert json.loads(capsys.readouterr().out) == result


HOSTILE = "a\x1b]0;title\x07\x9b2J\nforged\u202e\udcff é写真.png"
WRITTEN_OUT = "a\\x1b]0;title\\x07\\x9b2J\\x0aforged\\u202e\\udcff é写真.png\n"


def test_names_cannot_steer_the_terminal_or_start_a_line(capsys):
    emit(None, as_json=False, lines=[HOSTILE])
    say(HOSTILE)
    assert capsys.readouterr() == (WRITTEN_OUT, WRITTEN_OUT)


def test_json_keeps_its_value_without_raw_control_characters(capsys):
    emit({"name": HOSTILE}, as_json=True, lines=())
    printed = capsys.readouterr().out
    assert json.loads(printed) == {"name": HOSTILE}
    assert all(line.isprintable() for line in printed.split("\n"))


def test_an_error_writes_out_the_control_characters_of_a_name(capsys):
    report(FileNotFoundError(2, "No such file", "a\x1b]0;title\x07.png"))
    assert "a\\x1b]0;title\\x07.png" in capsys.readouterr().err


LONG = " ".join(["VERIFIED: word"] * 20)


def test_a_report_fits_the_width_and_continues_in_its_last_column(capsys):
    emit_report(None, as_json=False, lines=[LONG, "", *facts([("model", LONG)])])
    headline, table = (part.splitlines() for part in capsys.readouterr().out.split("\n\n"))
    assert max(map(len, headline + table)) <= WIDTH
    assert {line.index(line.lstrip()) for line in headline[1:]} == {2}
    assert {line.index(line.lstrip()) for line in table[1:]} == {len("model  ")}
    assert " ".join(map(str.strip, headline)) == LONG


def test_a_word_that_may_be_copied_is_never_split():
    path = "/".join(["a-folder"] * 20)
    assert wrapped(f"wrote {path}") == ["wrote", f"  {path}"]


def test_a_value_that_fits_no_line_keeps_its_label_and_its_indent():
    key = "ab" * 32
    assert wrapped(f"seed  {key}", 60) == [f"seed  {key}"]
    lines = wrapped(f"author  Example Lab (key {key})", 60)
    assert lines == ["author  Example Lab (key", f"        {key})"]
    assert [part for line in lines for part in wrapped(line, 60)] == lines


def test_a_message_is_wrapped_only_on_a_terminal(capsys, monkeypatch):
    say(LONG)
    assert capsys.readouterr().err == f"{LONG}\n"
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    say(LONG)
    assert capsys.readouterr().err.splitlines() == wrapped(LONG)


@pytest.mark.parametrize("columns, count", [(60, 3), (200, 1)])
def test_any_result_is_wrapped_at_the_edge_of_its_terminal(capsys, monkeypatch, columns, count):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setattr(sys.stdout, "fileno", lambda: 1)
    monkeypatch.setattr(os, "get_terminal_size", lambda _: os.terminal_size((columns, 24)))
    emit(None, as_json=False, lines=[f"disk  {'a word ' * 20}"])
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == count
    assert max(map(len, lines)) <= columns


@pytest.mark.parametrize("columns, width", [(60, 60), (80, 80), (200, WIDTH), (0, WIDTH)])
def test_an_answer_fits_its_terminal_and_commands_stay_whole(capsys, monkeypatch, columns, width):
    command = Command(f"facechain fetch {'link ' * 20}--out faces")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setattr(sys.stdout, "fileno", lambda: 1)
    monkeypatch.setattr(os, "get_terminal_size", lambda _: os.terminal_size((columns, 24)))
    prose = "a word " * 30
    emit_report(None, as_json=False, lines=[prose, f"terms   {prose}"], step=Step(prose, "run ", command))
    *lines, last = capsys.readouterr().out.splitlines()
    assert width - 7 < max(map(len, lines)) <= width
    assert last.strip() == f"`{command}`"


@pytest.mark.parametrize(
    "start", ["  export FACECHAIN_API=http://127.0.0.1:7441 FACECHAIN_DATA_DIR=", "    --data-dir "]
)
def test_commands_that_a_test_network_prints_stay_whole(start):
    line = f"{start}'/home/a user/.local/share/facechain-testnet/a long name'"
    assert wrapped(line, 60) == [line]
