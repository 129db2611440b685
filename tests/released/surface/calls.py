"""Signatures as text, as in `(path, *, seed=…)`, and what a caller of the old one can no longer do."""

from collections.abc import Iterator


def parameters(text: str) -> dict[str, tuple[str, bool]]:
    """Read a signature: how each parameter is given (by place, name, either), and whether it can be left out."""
    found: dict[str, tuple[str, bool]] = {}
    kind = "either"
    for part in filter(None, text.strip("()").split(", ")):
        if part == "/":
            found = {name: ("place", optional) for name, (_, optional) in found.items()}
        elif part != "*":
            found[part.partition("=")[0]] = (kind, "=" in part or part.startswith("*"))
        kind = "name" if part.startswith("*") else kind
    return found


def lost_calls(old: str, new: str) -> Iterator[str]:
    """Yield what a caller can no longer do."""
    was, now = parameters(old), parameters(new)
    takes_any = any(name.startswith("*") for name in now)
    for place, (name, (kind, optional)) in enumerate(was.items()):
        now_kind, now_optional = now.get(name, (kind, optional))
        if name not in now:
            yield from () if takes_any else (f"{name}: gone",)
        elif now_kind not in (kind, "either"):
            yield f"{name}: can only be given by {now_kind}"
        elif kind != "name" and list(now).index(name) != place:
            yield f"{name}: has another place"
        elif optional and not now_optional:
            yield f"{name}: has to be given now"
    new_ones = [name for name, (_, optional) in now.items() if not optional and name not in was]
    yield from (f"{name}: has to be given now" for name in new_ones)
