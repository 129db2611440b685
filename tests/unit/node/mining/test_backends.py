"""What a backend comes down to, with its compiler and without."""

from importlib.util import find_spec

import pytest

from facechain.node.mining import backends
from facechain.node.mining.backends import MiningBackend, backend_from_setting, open_search, resolve_backend
from facechain.node.mining.hashlib_nonce_search import search
from facechain.node.mining.llvm_search import CompiledSearch
from facechain.node.mining.worker import Worker, speed_up


def test_auto_takes_machine_code_where_its_compiler_is_installed(monkeypatch) -> None:
    assert resolve_backend(MiningBackend.AUTO) is MiningBackend.COMPILED
    monkeypatch.setattr(backends, "find_spec", lambda _: None)
    assert resolve_backend(MiningBackend.AUTO) is MiningBackend.HASHLIB
    assert open_search(MiningBackend.AUTO) is search
    for backend, package in ((MiningBackend.COMPILED, "llvmlite"), (MiningBackend.CUDA, "triton")):
        with pytest.raises(ModuleNotFoundError) as caught:
            resolve_backend(backend)
        assert caught.value.name == package


@pytest.mark.parametrize("backend", list(MiningBackend)[1:])
def test_a_named_backend_is_kept(backend: MiningBackend) -> None:
    if backend is MiningBackend.CUDA and find_spec("triton") is None:
        pytest.skip("Triton, which comes with torch, is not installed")
    assert resolve_backend(backend) is backend


def test_the_released_name_of_compiled_code_is_read() -> None:
    assert [backend_from_setting(item) for item in ("auto", "hashlib", "numba", "cuda")] == [
        MiningBackend.AUTO,
        MiningBackend.HASHLIB,
        MiningBackend.COMPILED,
        MiningBackend.CUDA,
    ]


@pytest.mark.slow
def test_a_worker_goes_over_to_machine_code() -> None:
    worker = Worker(0, 1)
    assert worker.search is search
    speed_up(worker, MiningBackend.COMPILED)
    assert isinstance(worker.search, CompiledSearch)
