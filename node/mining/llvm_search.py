"""Searches for nonces with machine code that LLVM generates for this CPU. Needs the extra `mining`.

This module picks the fastest SHA-256 implementation from :mod:`.sha256_llvm`, compiles it and calls it
through ctypes, which releases the GIL during the search.
"""

import ctypes
import struct
from collections.abc import Mapping, Sequence
from typing import Any, Final

import llvmlite.binding as llvm

from .fast_nonce_search_base import TAIL, FirstWordSearch
from .hashlib_nonce_search import PREFIX_BYTES
from .sha256_llvm import ADVANCE, NAME, Form, arm_form, build_module, vector_form, x86_form
from .sha256_midstate import INITIAL

_STATE: Final = ctypes.c_uint32 * 8
_TAIL: Final = ctypes.c_uint32 * 6
_BLOCK: Final = ctypes.c_uint32 * 16
_WORDS: Final = ctypes.POINTER(ctypes.c_uint32)
_FUNCTION: Final = ctypes.CFUNCTYPE(ctypes.c_int64, _WORDS, _WORDS, *[ctypes.c_uint32] * 4)
_ADVANCE: Final = ctypes.CFUNCTYPE(None, _WORDS, _WORDS)
_PREFIX: Final = struct.Struct(f">{PREFIX_BYTES // 4}I")


def best_form(triple: str, features: Mapping[str, bool]) -> Form:
    """Return the fastest SHA-256 variant for a CPU, given its LLVM target triple and feature flags."""
    if triple.startswith("x86_64") and features.get("sha") and features.get("ssse3"):
        return x86_form()
    if triple.startswith(("aarch64", "arm64")) and features.get("sha2"):
        return arm_form()
    return vector_form(16 if features.get("avx512f") else 8 if features.get("avx2") else 4)


class CompiledSearch(FirstWordSearch):
    """Searches for nonces with machine code that LLVM compiles for this processor."""

    def __init__(self, form: Form | None = None) -> None:
        """Compile the nonce search, which takes about a third of a second.

        `form` chooses the instruction set or vector width. The default is the fastest for this CPU.

        Raises:
            RuntimeError: LLVM cannot generate code for this CPU.
            SearchSelfTestFailed: the generated code finds different nonces than `hashlib`.
        """
        llvm.initialize_native_target()
        llvm.initialize_native_asmprinter()
        features = llvm.get_host_cpu_features()
        self.form = form or best_form(llvm.get_process_triple(), features)
        self.name, self.group = self.form.name, self.form.group
        machine = llvm.Target.from_default_triple().create_target_machine(
            cpu=llvm.get_host_cpu_name(), features=features.flatten(), opt=3
        )
        self._engine = _compile(self.form, machine)
        self._function: Any = _FUNCTION(self._engine.get_function_address(NAME))
        self._advance: Any = _ADVANCE(self._engine.get_function_address(ADVANCE))
        self.check()

    def words(self, prefix: bytes) -> Sequence[int]:
        """Precompute the part of a block header's hash that is the same for every nonce, using the compiled code.

        `prefix` is the 152 bytes of the header before its nonce. The result has 14 words of 32 bits. The
        first 8 are the SHA-256 state after hashing 128 bytes. The other 6 are the remaining 24 bytes.
        """
        words, state = _PREFIX.unpack(prefix), _STATE(*INITIAL)
        for start in range(0, TAIL // 4, 16):
            self._advance(state, _BLOCK(*words[start : start + 16]))
        return *state, *words[TAIL // 4 :]

    def first(self, words: Sequence[int], high: int, low: int, count: int, limit: int) -> int:
        state, tail = _STATE(*words[:8]), _TAIL(*words[8:])
        return int(self._function(state, tail, high, low, count, limit))


def _compile(form: Form, machine: Any) -> Any:
    module = llvm.parse_assembly(str(build_module(form)))
    module.verify()
    passes = llvm.create_pass_builder(machine, llvm.create_pipeline_tuning_options(speed_level=3))
    passes.getModulePassManager().run(module, passes)
    engine = llvm.create_mcjit_compiler(module, machine)
    engine.finalize_object()
    return engine
