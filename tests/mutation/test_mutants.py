"""Mutants reach every kind of function, and a seed repeats their sample."""

import importlib
from types import ModuleType

import pytest

SOURCE = """
from dataclasses import dataclass
from functools import cache

@cache
def cached(value=1):
    return value

class Base:
    def method(self):
        return 10

@dataclass
class Child(Base):
    @property
    def size(self):
        return 20

    def method(self):
        value = super().method()
        return value
"""


@pytest.fixture
def mutants(tmp_path, monkeypatch):
    (tmp_path / "setup.cfg").write_text("[mutmut]\nsource_paths = .\n")
    monkeypatch.chdir(tmp_path)  # mutmut reads its settings from there
    return importlib.import_module("mutation.mutants")


def test_cached_functions_properties_and_methods_of_dataclasses_are_changed(mutants):
    results = {}
    for mutant in mutants.list_mutants(SOURCE):
        module = ModuleType("example")
        exec(SOURCE, vars(module))
        assert module.cached() == 1
        mutants.replace_function(module, mutant.function, mutant.source(changed=True))
        mutants.clear_caches(module)
        results[mutant.function] = (module.cached(), module.Child().size, module.Child().method())
    assert results == {
        "cached": (2, 20, 10),
        "Base.method": (1, 20, 11),
        "Child.size": (1, 21, 10),
        "Child.method": (1, 20, None),
    }


def test_a_seed_repeats_its_sample_and_a_larger_one_includes_it(mutants):
    listed = mutants.list_mutants(f"def numbers():\n    return {list(range(30))}\n")
    first, again, larger, other = (
        {mutant.number for mutant in mutants.draw_sample(listed, size=size, seed=seed)}
        for size, seed in ((5, 1), (5, 1), (9, 1), (5, 2))
    )
    assert other != first == again < larger
    assert len(first) == 5
