"""Machine code finds what the plain search finds, in every form that this processor can run."""

import hashlib
import shutil
import subprocess

import llvmlite.binding as llvm
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from facechain.node.mining.fast_nonce_search_base import FirstWordSearch, SearchSelfTestFailed, words_of
from facechain.node.mining.hashlib_nonce_search import NONCE_SPACE, PREFIX_BYTES, search
from facechain.node.mining.llvm_search import CompiledSearch, best_form
from facechain.node.mining.sha256_llvm import Form, arm_form, build_module, vector_form
from facechain.node.mining.sha256_midstate import BLOCK_BYTES, state_after

PREFIXES = st.binary(min_size=PREFIX_BYTES, max_size=PREFIX_BYTES)


@pytest.fixture(scope="module")
def best() -> CompiledSearch:
    return CompiledSearch()


@pytest.fixture(scope="module", params=["best", "plain"])
def find(request: pytest.FixtureRequest, best: CompiledSearch) -> CompiledSearch:
    return best if request.param == "best" else CompiledSearch(vector_form(4))


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(
    prefix=PREFIXES,
    start=st.one_of(
        st.integers(0, NONCE_SPACE - 3_000), st.integers(1, 2**20).map(lambda high: (high << 32) - 1_000)
    ),
    count=st.integers(0, 3_000),
    target=st.sampled_from((0, 1, 2**240, 2**246, 2**250, 2**255, 2**256 - 1, 2**256)),
)
def test_it_finds_what_the_plain_search_finds(find, prefix, start, count, target) -> None:
    assert find(prefix, target, start, count) == search(prefix, target, start, count)


@pytest.mark.slow
@given(prefix=PREFIXES)
def test_it_starts_from_the_state_that_python_computes(best, prefix) -> None:
    assert tuple(best.words(prefix)) == words_of(prefix)


def test_the_last_nonces_are_searched(find) -> None:
    prefix, target = bytes(PREFIX_BYTES), 2**250
    expected = [n for n in range(NONCE_SPACE - 500, NONCE_SPACE) if search(prefix, target, n, 1) == n]
    assert expected
    assert find(prefix, target, expected[-1], NONCE_SPACE - expected[-1]) == expected[-1]


@pytest.mark.slow
def test_a_rare_hash_is_found_far_away(best) -> None:
    found = best(bytes(PREFIX_BYTES), 2**234, 0, 2**25)
    assert found is not None
    digest = hashlib.sha256(bytes(PREFIX_BYTES) + found.to_bytes(8, "big")).digest()
    assert int.from_bytes(digest, "big") < 2**234


def test_bad_ranges_are_refused_as_by_the_plain_search(best) -> None:
    with pytest.raises(ValueError, match="nonces"):
        best(bytes(PREFIX_BYTES), 1, NONCE_SPACE - 1, 2)
    with pytest.raises(ValueError, match="header prefix"):
        best(bytes(3), 1, 0, 1)


@pytest.mark.slow
def test_code_that_finds_something_else_is_not_used(monkeypatch) -> None:
    monkeypatch.setattr(CompiledSearch, "words", lambda _self, _prefix: (0,) * 14)
    with pytest.raises(SearchSelfTestFailed, match="failed its self-test: it found nonce"):
        CompiledSearch()


@pytest.mark.parametrize(
    "triple, features, name",
    [
        ("x86_64-unknown-linux-gnu", {"sha": True, "ssse3": True, "avx2": True}, "x86-sha"),
        ("x86_64-unknown-linux-gnu", {"avx2": True, "avx512f": True}, "vector-16"),
        ("x86_64-unknown-linux-gnu", {"avx2": True}, "vector-8"),
        ("aarch64-unknown-linux-gnu", {"sha2": True}, "arm-sha2"),
        ("arm64-apple-darwin", {"neon": True}, "vector-4"),
    ],
)
def test_each_processor_gets_its_form(triple, features, name) -> None:
    assert best_form(triple, features).name == name


@pytest.mark.slow
@pytest.mark.parametrize("form", [arm_form(), vector_form(16)], ids=lambda form: form.name)
def test_forms_for_other_processors_are_sound(form: Form) -> None:
    llvm.initialize_native_target()
    llvm.parse_assembly(str(build_module(form))).verify()


@pytest.mark.slow
def test_eight_lanes_find_what_the_plain_search_finds():
    asked = bytes(PREFIX_BYTES), 2**244, 2**32 - 100, 50_000
    assert CompiledSearch(vector_form(8))(*asked) == search(*asked) is not None


ARM_MAIN = b"""
#include <stdio.h>
#include <stdlib.h>
long search(unsigned *, unsigned *, unsigned, unsigned, unsigned, unsigned);
int main(int count, char **words) {
    unsigned n[18];
    for (int i = 0; i < 18; i++) n[i] = strtoul(words[i + 1], 0, 10);
    printf("%ld", search(n, n + 8, n[14], n[15], n[16], n[17]));
}
"""


@pytest.mark.skipif(
    not (shutil.which("qemu-aarch64") and shutil.which("aarch64-linux-gnu-gcc")),
    reason="no emulator or linker for ARM",
)
def test_the_form_for_arm_finds_the_same_in_an_emulator(tmp_path):
    llvm.initialize_all_targets()
    llvm.initialize_all_asmprinters()
    module = llvm.parse_assembly(str(build_module(arm_form())))
    module.triple = "aarch64-unknown-linux-gnu"
    machine = llvm.Target.from_triple(module.triple).create_target_machine(
        features="+sha2", codemodel="small"
    )
    (tmp_path / "search.o").write_bytes(machine.emit_object(module))
    subprocess.run(
        ["aarch64-linux-gnu-gcc", "-static", "search.o", "-xc", "-"], input=ARM_MAIN, cwd=tmp_path, check=True
    )

    class Emulated(FirstWordSearch):
        group = arm_form().group

        def first(self, words, *numbers):
            return int(
                subprocess.check_output(["qemu-aarch64", tmp_path / "a.out", *map(str, (*words, *numbers))])
            )

    for number in range(10):
        asked = bytes(range(number, number + PREFIX_BYTES)), 2**244, 2**32 - 500 * number, 100_000
        assert Emulated()(*asked) == search(*asked) is not None


@given(st.binary(max_size=200))
def test_the_state_between_blocks_is_the_one_of_sha256(message: bytes) -> None:
    length = 8 * len(message)
    padded = message + b"\x80" + bytes((-len(message) - 9) % BLOCK_BYTES) + length.to_bytes(8, "big")
    digest = b"".join(word.to_bytes(4, "big") for word in state_after(padded))
    assert digest == hashlib.sha256(message).digest()
