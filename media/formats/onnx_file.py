"""Checks an ONNX file before it is run, because an auditor runs generators that strangers made.

A generator must give the same image each time, must be wholly covered by its file's hash, and must end. So random
operators, data in other files, loops and operators outside the ONNX standard are refused, also inside subgraphs and
functions. ONNX Runtime does not show a graph's operators, and the base package has no `onnx`, so this module walks
the file's protocol buffer itself.

Source: `onnx/onnx.proto` for the field numbers, and the encoding guide of Protocol Buffers.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

RANDOM_OPERATORS: Final = frozenset(
    {"Bernoulli", "Multinomial", "RandomNormal", "RandomNormalLike", "RandomUniform", "RandomUniformLike"}
)
LOOP_OPERATORS: Final = frozenset({"Loop", "Scan", "SequenceMap"})
STANDARD_DOMAINS: Final = frozenset({"", "ai.onnx"})
MAX_DEPTH: Final = 64
MAX_NODES: Final = 200_000
"""Most operators once every call of a function is replaced by its body, as ONNX Runtime does when it loads a file."""
MAX_FIELDS: Final = 5_000_000
"""Most fields that are read of one file, so that a refusal comes within seconds. StyleGAN2 has under 100,000."""

_CHILDREN: Final[dict[str, dict[int, str]]] = {
    "model": {7: "graph", 25: "function"},
    "graph": {1: "node", 5: "tensor", 15: "sparse tensor"},
    "function": {7: "node", 11: "attribute"},
    "node": {5: "attribute"},
    "attribute": {
        5: "tensor",
        6: "graph",
        10: "tensor",
        11: "graph",
        22: "sparse tensor",
        23: "sparse tensor",
    },
    "sparse tensor": {1: "tensor", 2: "tensor"},
    "tensor": {13: "entry"},
    "entry": {},
}
"""For each kind of message, the numbers of the fields that can contain operators or weights, and their kinds."""
_NODE_INPUT, _NODE_OUTPUT, _NODE_OPERATOR, _NODE_DOMAIN = 1, 2, 4, 7
_FUNCTION_NAME, _FUNCTION_INPUT, _FUNCTION_DOMAIN = 1, 4, 10
_ATTRIBUTE_REFERENCE = 21
_TENSOR_INTEGERS, _TENSOR_NAME, _TENSOR_RAW_DATA = 5, 8, 9
_TENSOR_EXTERNAL_DATA, _TENSOR_LOCATION = 13, 14
_ENTRY_KEY, _ENTRY_VALUE = 1, 2
_VARINT, _LENGTH_DELIMITED = 0, 2
_FIXED_BYTES: Final = {1: 8, 5: 4}
_RUNTIME_DOMAINS: Final = ("com.microsoft", "com.ms.", "org.pytorch", "ai.onnx")
"""The beginnings of the domains in which ONNX Runtime has operators of its own, which it prefers to a file's functions."""

_Fields = list[tuple[int, int | memoryview]]


class OnnxRefused(ValueError):
    """An ONNX file must not be run. The message continues a sentence that starts with the file's name."""


def check_onnx(content: bytes) -> None:
    """Raise `OnnxRefused` unless `content` is a self-contained ONNX model without random operators or loops."""
    operators: set[tuple[str, str]] = set()
    functions: set[tuple[str, str]] = set()
    calls: defaultdict[tuple[str, str] | None, Counter[tuple[str, str]]] = defaultdict(Counter)
    caller, dropouts = None, _Dropouts()
    for kind, fields in _Reader().messages("model", memoryview(content), 0):
        dropouts.add(kind, fields)
        if kind == "function":  # its nodes follow
            caller = _text(fields, _FUNCTION_DOMAIN), _text(fields, _FUNCTION_NAME)
        if kind == "node":
            operators.add(operator := (_text(fields, _NODE_DOMAIN), _text(fields, _NODE_OPERATOR)))
            calls[caller][operator] += 1
            _check_node(fields)
        elif kind == "function" and not _text(fields, _FUNCTION_DOMAIN).startswith(_RUNTIME_DOMAINS):
            functions.add((_text(fields, _FUNCTION_DOMAIN), _text(fields, _FUNCTION_NAME)))
        elif kind == "tensor" and any(
            number == _TENSOR_EXTERNAL_DATA or (number == _TENSOR_LOCATION and value != 0)
            for number, value in fields
        ):
            raise OnnxRefused(
                "keeps weights in another file (external data), which its hash would not cover; export it as one file"
            )
    for domain, name in sorted(operators - functions):
        if domain not in STANDARD_DOMAINS:
            raise OnnxRefused(
                f"uses the operator {name!r:.80} of {domain!r:.80}, which is not in the ONNX standard; export it "
                "without runtime-specific optimisations"
            )
    dropouts.check()
    _check_inlined_size(calls)


def weight_files(content: bytes) -> list[str]:
    """Return the sorted names of the other files in which an ONNX model keeps weights (external data).

    Raises:
        OnnxRefused: `content` is no ONNX model.
    """
    names = set()
    for kind, fields in _Reader().messages("model", memoryview(content), 0):
        if kind == "entry" and _text(fields, _ENTRY_KEY) == "location":
            names.add(_text(fields, _ENTRY_VALUE))
    return sorted(names)


def _check_inlined_size(calls: Mapping[tuple[str, str] | None, Mapping[tuple[str, str], int]]) -> None:
    """Refuse functions that grow too large when inlined. `calls` counts the operators of each, and under None the graph's."""
    sizes: dict[tuple[str, str] | None, int] = {}
    for _ in range(MAX_DEPTH):
        before = sizes
        sizes = {name: sum(n * before.get(key, 1) for key, n in used.items()) for name, used in calls.items()}
        if max(sizes.values(), default=0) > MAX_NODES:
            break
        if sizes == before:
            return
    raise OnnxRefused(f"is too complex: the limit is {MAX_NODES:,} operators once its functions are inlined")


def _check_node(fields: _Fields) -> None:
    name = _text(fields, _NODE_OPERATOR)
    if name in RANDOM_OPERATORS:
        raise _random(name)
    if name in LOOP_OPERATORS:
        raise OnnxRefused(
            f"uses the operator {name}, which might never terminate; export it with its loops unrolled"
        )


class _Dropouts:
    """Checks that the third input of every Dropout, which turns its random mask on, is absent or the constant false.

    Scopes are ignored: a name counts as false only if everything in the file that defines it is false.
    """

    def __init__(self) -> None:
        self._switches: set[bytes] = set()
        self._false: set[bytes] = set()
        self._other: set[bytes] = set()

    def add(self, kind: str, fields: _Fields) -> None:
        """Take the file's next message."""
        names: list[bytes] = []
        if kind == "node":
            operator, names = _text(fields, _NODE_OPERATOR), _strings(fields, _NODE_OUTPUT)
            if operator == "Dropout":
                self._switches.update(filter(None, _strings(fields, _NODE_INPUT)[2:]))
        elif kind == "function":
            names = _strings(fields, _FUNCTION_INPUT)
        elif kind == "tensor":
            names = _strings(fields, _TENSOR_NAME)
        (self._false if _is_false(kind, fields) else self._other).update(names)

    def check(self) -> None:
        if self._switches - (self._false - self._other):
            raise _random("Dropout")


def _is_false(kind: str, fields: _Fields) -> bool:
    """Return whether a message is a tensor of one zero, or a Constant node or its attribute with only such a tensor."""
    if kind == "tensor":
        return [value for number, value in fields if number in {_TENSOR_INTEGERS, _TENSOR_RAW_DATA}] in (
            [0],
            [b"\0"],
        )
    if kind == "node":
        is_fixed = (
            _text(fields, _NODE_OPERATOR) == "Constant" and _text(fields, _NODE_DOMAIN) in STANDARD_DOMAINS
        )
    else:
        is_fixed = kind == "attribute" and not _strings(fields, _ATTRIBUTE_REFERENCE)
    match [(_CHILDREN[kind][number], value) for number, value in fields if number in _CHILDREN[kind]]:
        case [(inner, memoryview() as data)] if is_fixed:
            return _is_false(*next(_Reader().messages(inner, data, 0)))
    return False


def _random(operator: str) -> OnnxRefused:
    return OnnxRefused(
        f"uses the random operator {operator}, so its images could not be regenerated; export it in "
        "evaluation mode and with constant noise"
    )


def _strings(fields: _Fields, wanted: int) -> list[bytes]:
    return [bytes(value) for number, value in fields if number == wanted and isinstance(value, memoryview)]


def _text(fields: _Fields, wanted: int) -> str:
    """Return a string field. If it is repeated, the last one counts, as in every reader of protocol buffers."""
    found = [value for number, value in fields if number == wanted and isinstance(value, memoryview)]
    return str(found[-1], "utf-8", "replace") if found else ""


class _Reader:
    """Reads the messages of one file, without copying its weights."""

    def __init__(self) -> None:
        self._fields_left = MAX_FIELDS

    def messages(self, kind: str, data: memoryview, depth: int) -> Iterator[tuple[str, _Fields]]:
        """Yield the kind and the fields of a message, and of the messages inside it that `_CHILDREN` names."""
        if depth > MAX_DEPTH:
            raise OnnxRefused(f"nests its graphs more than {MAX_DEPTH} messages deep")
        fields = list(self._fields(data))
        yield kind, fields
        for number, value in fields:
            if number in _CHILDREN[kind] and isinstance(value, memoryview):
                yield from self.messages(_CHILDREN[kind][number], value, depth + 1)

    def _fields(self, data: memoryview) -> Iterator[tuple[int, int | memoryview]]:
        at = 0
        while at < len(data):
            self._fields_left -= 1
            if self._fields_left < 0:
                raise OnnxRefused(f"is too complex: the limit is {MAX_FIELDS:,} fields")
            tag, at = _varint(data, at)
            number, wire_type = tag >> 3, tag & 7
            if not 0 < number < 2**29:
                raise _damaged()
            if wire_type in _FIXED_BYTES:
                at += _FIXED_BYTES[wire_type]
            elif wire_type == _VARINT:
                value, at = _varint(data, at)
                yield number, value
            elif wire_type == _LENGTH_DELIMITED:
                size, at = _varint(data, at)
                yield number, data[at : at + size]
                at += size
            else:
                raise _damaged()
        if at > len(data):
            raise _damaged()


def _varint(data: memoryview, at: int) -> tuple[int, int]:
    """Return the variable-length integer that starts at `at`, and the position after it."""
    value = 0
    for count, byte in enumerate(data[at : at + 10]):
        value |= (byte & 0x7F) << (7 * count)
        if byte < 0x80:
            return value, at + count + 1
    raise _damaged()


def _damaged() -> OnnxRefused:
    return OnnxRefused("is not an ONNX file, or is incomplete; copy or export it again")
