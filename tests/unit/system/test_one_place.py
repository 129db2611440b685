"""Calls that not every system has, and commands that install extras, stand only in `system/`."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
SOURCES = [
    path
    for package in ("cli", "client", "consensus", "gan", "media", "node", "system")
    for path in (ROOT / package).rglob("*.py")
    if path.parent != ROOT / "system"
]
NOT_EVERYWHERE = re.compile(
    r"(fcntl|grp|msvcrt|psutil|pty|pwd|resource|termios|tty|winreg)"
    r"|os\.(open|f?sync|fdatasync|name|uname|fork|register_at_fork|killpg|[gs]et(e?[ug]id|groups|pgid|sid|loadavg)"
    r"|[fl]?chown|fchmod|nice|f?statvfs|sysconf|p(read|write|ipe2)|fwalk|mkfifo|sched_\w+|pidfd_\w+|posix_\w+"
    r"|O_(?!RDONLY|WRONLY|RDWR|CREAT|EXCL|APPEND|TRUNC)\w+)"
    r"|signal\.(SIG(?!INT|TERM|_)\w+|pidfd_\w+|pthread_\w+|alarm|setitimer)"
    r"|select\.e?poll|socket\.AF_UNIX|sys\.platform|.*\.add_signal_handler|/(proc|sys)/.*"
)


def uses(path):
    """Yield the modules that a file imports, its attributes as `name.attribute`, and its strings."""
    for node in ast.walk(ast.parse(path.read_bytes())):
        match node:
            case ast.Import(names=names):
                yield from (alias.name for alias in names)
            case ast.ImportFrom(module=str(module), names=names, level=0):
                yield from (module, *(f"{module}.{alias.name}" for alias in names))
            case ast.Attribute(value=value, attr=name):
                yield f"{getattr(value, 'id', '')}.{name}"
            case ast.Constant(value=str(text)) if text.startswith("/"):
                yield text


@pytest.mark.slow
def test_no_other_module_uses_what_a_system_may_lack() -> None:
    assert len(SOURCES) > 400
    assert {"fcntl", "os.geteuid"} <= set(
        filter(NOT_EVERYWHERE.fullmatch, uses(ROOT / "system/file_locks.py"))
    )
    found = [(path.name, use) for path in SOURCES for use in set(uses(path)) if NOT_EVERYWHERE.fullmatch(use)]
    assert found == []


def test_no_other_module_writes_a_command_that_installs() -> None:
    assert [
        path.name for path in SOURCES if re.search(rb"pip install|facechain-node\[", path.read_bytes())
    ] == ["v2.py"]  # a released card is a stored format, and must not follow the advice


def test_no_page_asks_a_package_index_for_facechain() -> None:
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("docs/examples/*.py")]
    pages += [*ROOT.glob("gan/**/*.md"), *ROOT.glob("media/**/*.md")]
    by_name = re.compile(
        r"(?:pipx?|uv tool) install [^`\n]*?(?<![\w/.])facechain(?:-node)?(?![\w-]|(\[[\w,]*\])? @)"
    )
    assert by_name.search("pip install --user 'facechain-node[c2pa]'")
    assert [page.name for page in pages if by_name.search(page.read_text("utf-8"))] == []
