"""Generates LLVM IR for the nonce search: SHA-256's last compression, for several nonces at a time.

There are three variants, called *forms*. Two use the SHA-256 instructions of x86 and ARM, and interleave a
few nonces to hide instruction latency. The third is portable and puts one nonce in each lane of a vector. The
generated module has two functions:

    int64 search(uint32 *state, uint32 *tail, uint32 high, uint32 low, uint32 count, uint32 limit)

`state` is the midstate after the header's first 128 bytes (8 words), and `tail` the 6 words before the nonce.
`high` and `low` are the upper and lower 32 bits of the first nonce. The function tests `count` consecutive
nonces, several at a time as a group. It returns the offset of the first group with a hash whose first word is
at most `limit`, or -1. The caller checks the full hash against the target.

    void advance(uint32 *state, uint32 *block)

This compresses one block of 16 words into `state`. It computes the midstate, which in Python would take
longer than the whole search for an easy block.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import reduce
from typing import Any, Final

from llvmlite import ir

from .sha256_midstate import ROUND_CONSTANTS

WORD: Final = ir.IntType(32)
RESULT: Final = ir.IntType(64)
QUAD: Final = ir.VectorType(WORD, 4)
NAME: Final = "search"
ADVANCE: Final = "advance"

PADDING: Final = 0x80000000
"""The first word of SHA-256 padding: a single 1 bit after the message."""
HEADER_BITS: Final = 8 * 160

Value = Any
"""An LLVM IR value. It is `Any` because llvmlite has no type annotations."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Arguments:
    """The arguments of the generated search function, as LLVM values that are loaded before its loop."""

    state: Sequence[Value]
    tail: Sequence[Value]
    high: Value
    low: Value
    limit: Value


Hashes = Callable[[ir.IRBuilder, Arguments, Value], Value]
"""A function that emits LLVM IR to hash several consecutive nonces.

It returns a boolean IR value that is true if any of the hashes may meet the target.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Form:
    """A variant of the generated search function, for one instruction set or vector width."""

    name: str
    group: int
    """Number of nonces that one iteration of the search loop tests."""
    write: Hashes


def x86_form(interleaved: int = 3) -> Form:
    """Return the nonce search variant that uses the x86 SHA extensions, hashing `interleaved` nonces at once."""
    return Form(name="x86-sha", group=interleaved, write=_quads(interleaved, _x86_rounds, _x86_schedule))


def arm_form(interleaved: int = 3) -> Form:
    """Return the nonce search variant that uses the ARMv8 SHA-256 instructions, hashing `interleaved` nonces at once."""
    return Form(name="arm-sha2", group=interleaved, write=_quads(interleaved, _arm_rounds, _arm_schedule))


def vector_form(lanes: int) -> Form:
    """Return the portable search variant, which hashes one nonce in each lane of a vector."""
    return Form(name=f"vector-{lanes}", group=lanes, write=_vector(lanes))


def build_module(form: Form) -> ir.Module:
    """Return the LLVM module for mining, using the CPU instructions that `form` selects.

    It has two functions: `hashlib_nonce_search` tries a range of nonces, and `advance` feeds one 64-byte block into
    SHA-256.
    """
    module = ir.Module()
    _write_advance(module)
    pointer = ir.PointerType(WORD)
    kind = ir.FunctionType(RESULT, [pointer, pointer, WORD, WORD, WORD, WORD])
    function = ir.Function(module, kind, NAME)
    state, tail, high, low, count, limit = function.args
    entry, loop, found, onward, end = map(
        function.append_basic_block, ("entry", "loop", "found", "onward", "end")
    )

    builder = ir.IRBuilder(entry)
    given = Arguments(
        state=[builder.load(builder.gep(state, [WORD(at)])) for at in range(8)],
        tail=[builder.load(builder.gep(tail, [WORD(at)])) for at in range(6)],
        high=high,
        low=low,
        limit=limit,
    )
    builder.branch(loop)

    builder.position_at_end(loop)
    offset = builder.phi(WORD)
    offset.add_incoming(WORD(0), entry)
    builder.cbranch(form.write(builder, given, offset), found, onward)

    builder.position_at_end(found)
    builder.ret(builder.zext(offset, RESULT))

    builder.position_at_end(onward)
    following = builder.add(offset, WORD(form.group))
    offset.add_incoming(following, onward)
    builder.cbranch(builder.icmp_unsigned("<", following, count), loop, end)

    builder.position_at_end(end)
    builder.ret(RESULT(-1))
    return module


def _intrinsic(builder: ir.IRBuilder, name: str, *values: Value) -> Value:
    """Emit a call to an LLVM intrinsic, declaring it on first use."""
    found = builder.module.globals.get(name)
    if found is None:
        kind = ir.FunctionType(values[0].type, [value.type for value in values])
        found = ir.Function(builder.module, kind, name)
    return builder.call(found, values)


# The variants for hardware SHA-256 instructions, which work on four words per register.

Pair = tuple[Value, Value]
Rounds = Callable[[ir.IRBuilder, Pair, Value], Pair]
"""The type of a function that emits LLVM IR for four rounds of SHA-256.

Its arguments are the builder, the hash state as two vectors of four words, and the four message words with
their round constants added. It returns the new state.
"""
Schedule = Callable[[ir.IRBuilder, Sequence[Value]], Value]
"""The type of a function that emits LLVM IR for the next four words of SHA-256's message schedule."""


def _quads(interleaved: int, rounds: Rounds, schedule: Schedule) -> Hashes:
    """Return a function that emits LLVM code to hash `interleaved` nonces at once with the CPU's SHA instructions.

    Each instruction of one hash must wait for the previous one. Working on several hashes keeps the CPU busy
    meanwhile.
    """
    is_x86 = rounds is _x86_rounds
    order = ((5, 4, 1, 0), (7, 6, 3, 2)) if is_x86 else ((0, 1, 2, 3), (4, 5, 6, 7))
    first_word = 3 if is_x86 else 0
    """The position of the hash's first 32-bit word in the vector register that holds it. x86 and ARM differ."""

    def write(builder: ir.IRBuilder, given: Arguments, offset: Value) -> Value:
        start = tuple(_quad(builder, [given.state[at] for at in half]) for half in order)
        words, states = [], []
        for number in range(interleaved):
            nonce = builder.add(given.low, builder.add(offset, WORD(number)))
            words.append(
                [
                    _quad(builder, given.tail[:4]),
                    _quad(builder, [*given.tail[4:], given.high, nonce]),
                    ir.Constant(QUAD, [PADDING, 0, 0, 0]),
                    ir.Constant(QUAD, [0, 0, 0, HEADER_BITS]),
                ]
            )
            states.append((start[0], start[1]))
        for turn in range(16):
            constants = ir.Constant(QUAD, ROUND_CONSTANTS[4 * turn : 4 * turn + 4])
            if turn >= 4:
                for own in words:
                    own.append(schedule(builder, own[-4:]))
            states = [
                rounds(builder, state, builder.add(own[turn], constants))
                for state, own in zip(states, words, strict=True)
            ]
        low_enough = [
            builder.icmp_unsigned(
                "<=",
                builder.add(builder.extract_element(half, WORD(first_word)), given.state[0]),
                given.limit,
            )
            for half, _ in states
        ]
        return reduce(builder.or_, low_enough)

    return write


def _quad(builder: ir.IRBuilder, words: Sequence[Value]) -> Value:
    made = ir.Constant(QUAD, ir.Undefined)
    for at, word in enumerate(words):
        made = builder.insert_element(made, word, WORD(at))
    return made


def _shuffle(builder: ir.IRBuilder, first: Value, second: Value, order: Sequence[int]) -> Value:
    return builder.shuffle_vector(first, second, ir.Constant(ir.VectorType(WORD, len(order)), list(order)))


def _x86_rounds(builder: ir.IRBuilder, state: Pair, words: Value) -> Pair:
    """Emit LLVM IR for four SHA-256 rounds, as two x86 `sha256rnds2` instructions, and return the new state.

    `state` is two vectors with SHA-256's working variables A to H, in the order that the instruction needs:
    (F, E, B, A) and (H, G, D, C), lowest element first.
    """
    first, second = state
    after_two = _intrinsic(builder, "llvm.x86.sha256rnds2", second, first, words)
    upper = _shuffle(builder, words, words, (2, 3, 0, 1))
    after_four = _intrinsic(builder, "llvm.x86.sha256rnds2", first, after_two, upper)
    return after_four, after_two


def _x86_schedule(builder: ir.IRBuilder, words: Sequence[Value]) -> Value:
    begun = _intrinsic(builder, "llvm.x86.sha256msg1", words[0], words[1])
    middle = _shuffle(builder, words[2], words[3], (1, 2, 3, 4))
    return _intrinsic(builder, "llvm.x86.sha256msg2", builder.add(begun, middle), words[3])


def _arm_rounds(builder: ir.IRBuilder, state: Pair, words: Value) -> Pair:
    first, second = state
    return (
        _intrinsic(builder, "llvm.aarch64.crypto.sha256h", first, second, words),
        _intrinsic(builder, "llvm.aarch64.crypto.sha256h2", second, first, words),
    )


def _arm_schedule(builder: ir.IRBuilder, words: Sequence[Value]) -> Value:
    begun = _intrinsic(builder, "llvm.aarch64.crypto.sha256su0", words[0], words[1])
    return _intrinsic(builder, "llvm.aarch64.crypto.sha256su1", begun, words[2], words[3])


# The portable variant, with one hash in each vector lane.


class _Lanes:
    """Emits the SHA-256 compression (FIPS 180-4, section 6.2.2) on vectors, with one hash in each lane."""

    def __init__(self, builder: ir.IRBuilder, lanes: int) -> None:
        self.builder = builder
        self.count = lanes
        self.kind = ir.VectorType(WORD, lanes)

    def same(self, word: Value) -> Value:
        """Emit LLVM IR that copies the 32-bit value `word` into every element of a vector, and return that vector."""
        one = self.builder.insert_element(ir.Constant(self.kind, ir.Undefined), word, WORD(0))
        return _shuffle(self.builder, one, one, [0] * self.count)

    def constant(self, word: int) -> Value:
        """Return a vector with the constant `word` in every lane."""
        return ir.Constant(self.kind, [word] * self.count)

    def _rotate_right(self, value: Value, bits: int) -> Value:
        return _intrinsic(self.builder, f"llvm.fshr.v{self.count}i32", value, value, self.constant(bits))

    def _mixed(self, value: Value, bits: tuple[int, int], last: Value) -> Value:
        rotated = self.builder.xor(self._rotate_right(value, bits[0]), self._rotate_right(value, bits[1]))
        return self.builder.xor(rotated, last)

    def _scheduled(self, words: Sequence[Value]) -> Value:
        builder, far, near = self.builder, words[-15], words[-2]
        small = self._mixed(far, (7, 18), builder.lshr(far, self.constant(3)))
        large = self._mixed(near, (17, 19), builder.lshr(near, self.constant(10)))
        return builder.add(builder.add(words[-16], small), builder.add(words[-7], large))

    def rounds(self, state: Sequence[Value], block: Sequence[Value]) -> tuple[Value, ...]:
        """Emit LLVM IR for the 64 rounds of SHA-256 on one message block, and return the eight working variables.

        To finish the compression, the caller must add the initial `state` to them.
        """
        builder, words = self.builder, list(block)
        a, b, c, d, e, f, g, h = state
        for turn, round_constant in enumerate(ROUND_CONSTANTS):
            if turn >= 16:
                words.append(self._scheduled(words))
            chosen = builder.xor(g, builder.and_(e, builder.xor(f, g)))
            majority = builder.or_(builder.and_(a, b), builder.and_(c, builder.or_(a, b)))
            first = builder.add(
                builder.add(h, builder.add(words[turn], self.constant(round_constant))), chosen
            )
            first = builder.add(first, self._mixed(e, (6, 11), self._rotate_right(e, 25)))
            second = builder.add(self._mixed(a, (2, 13), self._rotate_right(a, 22)), majority)
            a, b, c, d, e, f, g, h = builder.add(first, second), a, b, c, builder.add(d, first), e, f, g
        return a, b, c, d, e, f, g, h


def _vector(count: int) -> Hashes:
    """Return a function that emits LLVM IR to hash `count` nonces at once with ordinary SIMD instructions."""

    def write(builder: ir.IRBuilder, given: Arguments, offset: Value) -> Value:
        lanes = _Lanes(builder, count)
        numbers = ir.Constant(lanes.kind, list(range(count)))
        nonces = builder.add(lanes.same(builder.add(given.low, offset)), numbers)
        words = [lanes.same(word) for word in (*given.tail, given.high)]
        words += [nonces, lanes.constant(PADDING), *[lanes.constant(0)] * 6, lanes.constant(HEADER_BITS)]
        state = [lanes.same(word) for word in given.state]
        first_words = builder.add(lanes.rounds(state, words)[0], state[0])
        low_enough = builder.icmp_unsigned("<=", first_words, lanes.same(given.limit))
        flags = ir.IntType(count)
        return builder.icmp_unsigned("!=", builder.bitcast(low_enough, flags), flags(0))

    return write


def _write_advance(module: ir.Module) -> None:
    """Emit the `advance` function, which compresses one 64-byte block into a SHA-256 state."""
    pointer = ir.PointerType(WORD)
    function = ir.Function(module, ir.FunctionType(ir.VoidType(), [pointer, pointer]), ADVANCE)
    builder = ir.IRBuilder(function.append_basic_block())
    lanes = _Lanes(builder, 1)

    def read(words: Value, count: int) -> list[Value]:
        return [lanes.same(builder.load(builder.gep(words, [WORD(at)]))) for at in range(count)]

    state, block = read(function.args[0], 8), read(function.args[1], 16)
    for at, (old, new) in enumerate(zip(state, lanes.rounds(state, block), strict=True)):
        word = builder.extract_element(builder.add(old, new), WORD(0))
        builder.store(word, builder.gep(function.args[0], [WORD(at)]))
    builder.ret_void()
