"""The kept results of mutation testing are whole, and every mutant that survived has a reason."""

import re

from mutation.mutate import ROOT, kept_results, suite_of, with_reasons

MODULES = kept_results()
PROMISED = [f"consensus/{name}.py" for name in ("validation", "proof_of_work", "base/merkle", "chain")]


def test_promised_modules_were_examined() -> None:
    assert set(PROMISED) <= set(MODULES)
    for module, entry in MODULES.items():
        assert (ROOT / module).is_file()
        assert suite_of(module)
        assert re.fullmatch("[0-9a-f]{40}", entry["commit"]), module
        tried = min(entry["mutants"], entry.get("sample") or entry["mutants"])
        assert tried == entry["killed"] + entry["timeout"] + len(entry["survivors"])


def test_every_survivor_is_explained() -> None:
    for module, entry in MODULES.items():
        for mutant in entry["survivors"]:
            assert mutant["status"] == "survived", (module, mutant)
            assert mutant["why"].strip(), (module, mutant)


def test_a_reason_stays_with_its_change_alone() -> None:
    change = {"function": "f", "was": "a > b", "becomes": "a >= b", "status": "survived"}
    kept = [{**change, "why": "a is never b"}]
    other = {**change, "becomes": "a < b"}
    slow = {**change, "status": "suspicious"}
    assert [mutant["why"] for mutant in with_reasons([other, change, change], kept)] == [
        "",
        "a is never b",
        "",
    ]
    assert with_reasons([slow], kept) == [{**slow, "why": ""}]
