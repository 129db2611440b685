"""The kernel for graphics cards, compiled for one and run by Triton's interpreter; neither needs a card."""

import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from facechain.node.mining.worker_pool import IMPORT_ROOT

OPEN = "import gc; gc.disable(); from facechain.node.mining.cuda import CudaSearch; gc.freeze(); print(CudaSearch('cpu').name)"

pytestmark = pytest.mark.skipif(not find_spec("triton"), reason="the Triton compiler is not installed")


@pytest.mark.slow
def test_it_compiles_for_a_card_to_unsigned_words_of_32_bits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The interpreter accepts code that the compiler refuses, and computes with other types."""
    import triton
    from triton.backends.compiler import GPUTarget

    from facechain.node.mining.cuda import _find

    monkeypatch.setenv("TRITON_CACHE_DIR", str(tmp_path))
    monkeypatch.setenv("TRITON_HOME", str(tmp_path))
    source = triton.compiler.ASTSource(_find, {"words": "*u32", "count": "i32", "found": "*i32"})
    built = triton.compile(source, target=GPUTarget("cuda", 80, 32), options={"enable_fp_fusion": False}).asm
    assert built["cubin"][1:4] == b"ELF"
    assert [wrong for wrong in ("xi64", "shrsi") if wrong in built["ttir"]] == []


@pytest.mark.slow
def test_one_compiled_kernel_serves_every_number_of_nonces() -> None:
    """Triton compiles a kernel again for each new specialisation of its arguments."""
    import torch
    from triton.backends.compiler import GPUTarget
    from triton.compiler import make_backend
    from triton.runtime.jit import create_function_from_signature

    from facechain.node.mining.cuda import AT_ONCE, _find

    backend = make_backend(GPUTarget("cuda", 80, 32))
    bind = create_function_from_signature(_find.signature, _find.params, backend)
    words, found = torch.zeros(17, dtype=torch.uint32), torch.zeros(1, dtype=torch.int32)
    specialisations = {tuple(bind(words, count, found)[1]) for count in (1, 1_000, 1_024, AT_ONCE)}
    assert len(specialisations) == 1


def test_it_finds_what_the_plain_search_finds() -> None:
    """The search compares itself when it is opened. Triton looks only once, when it is imported, how it is to run."""
    environment = {"TRITON_INTERPRET": "1", "PYTHONPATH": IMPORT_ROOT}
    done = subprocess.run(
        [sys.executable, "-c", OPEN], env=environment, capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.returncode) == ("triton\n", 0), done.stderr
