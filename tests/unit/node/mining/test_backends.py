"""What a backend comes down to, with its compiler and without."""

import pytest

from facechain.node.mining import backends
from facechain.node.mining.backends import MiningBackend, backend_from_setting, open_search, resolve_backend
from facechain.node.mining.hashlib_nonce_search import search
from facechain.node.mining.llvm_search import CompiledSearch
from facechain.node.mining.worker import Worker, speed_up


def test_auto_takes_machine_code_where_its_compiler_is_installed(monkeypatch) -> None:
    assert [resolve_backend(item) for item in MiningBackend] == [
        MiningBackend.COMPILED,
        *list(MiningBackend)[1:],
    ]
    monkeypatch.setattr(backends, "find_spec", lambda _: None)
    assert resolve_backend(MiningBackend.AUTO) is MiningBackend.HASHLIB
    assert open_search(MiningBackend.AUTO) is search
    for backend, package in ((MiningBackend.COMPILED, "llvmlite"), (MiningBackend.CUDA, "triton")):
        with pytest.raises(ModuleNotFoundError) as caught:
            resolve_backend(backend)
        assert caught.value.name == package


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
