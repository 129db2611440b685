"""Rounds and prints figures, and compares them with the anonymizer's goals."""

import operator

import numpy as np

_RELATIONS = {"at most": operator.le, "at least": operator.ge}


def percent(hits):
    """Return the mean in per cent, or None for an empty group."""
    return round(100 * float(np.mean(hits)), 2) if np.size(hits) else None


def balanced_accuracy(said, truth):
    """Return the mean accuracy over the classes in per cent, so that rare classes count as much as common ones."""
    return percent([np.mean(said[truth == label] == label) for label in np.unique(truth)])


def show(name, figures):
    """Print one line, and one more for each nested group of figures."""
    plain = [f"{key} {value}" for key, value in figures.items() if not isinstance(value, dict)]
    if plain:
        print(f"{name}:", ", ".join(plain), flush=True)
    for key, value in figures.items():
        if isinstance(value, dict):
            show(f"{name} {key}", value)


def check_goals(figures):
    return report_goals(_goals(figures))


def report_goals(goals):
    """Print a line for each goal that was measured, and return whether each is met."""
    results = {}
    for name, value, relation, limit in goals:
        if value is not None:
            results[name] = bool(_RELATIONS[relation](round(value, 2), limit))
            print(f"{'met   ' if results[name] else 'MISSED'} {name}: {value:.2f} ({relation} {limit})")
    return results


def _goals(figures):
    yield (
        "wall time over that of deface",
        figures.get("speed", {}).get("wall", {}).get("ratio"),
        "at most",
        0.8,
    )
    if steered := figures.get("steered"):
        yield "CelebA, identified", steered["worst_rank_1"], "at most", 1
        yield "CelebA, still faces", steered["still_faces"], "at least", 99
        for name in ("smile", "male"):
            yield f"CelebA, points lost for {name}", figures["unchanged"][name] - steered[name], "at most", 5
    for method in ("painted", "stand_ins"):
        if result := figures.get("portraits", {}).get(method):
            yield f"portraits, {method}, identified", result["worst_rank_1"], "at most", 4
            yield f"portraits, {method}, still faces", result["still_faces"], "at least", 99
    if (detection := figures.get("detection", {})).get("deface"):
        for size, limit in detection["deface"]["missed"].items():
            yield (
                f"high sensitivity, missed faces, {size}",
                detection["high"]["missed"][size],
                "at most",
                limit,
            )
    for name, groups in figures.get("ages", {}).get("requested", {}).items():
        rate = 1000 * groups["adults"]["child"] / max(groups["adults"]["faces"], 1)
        yield f"FairFace, {name}, adults in 1,000 who are painted as children", rate, "at most", 1
    if fairface := figures.get("fairface"):
        everyone, learning = fairface["all"], fairface["learning"]
        yield "FairFace, still children", everyone["still_children"], "at least", 70
        yield "FairFace, points lost for sex", everyone["sex_unchanged"] - everyone["sex"], "at most", 5
        for task in ("age", "sex"):
            lost = learning[task]["originals"] - learning[task]["anonymised"]
            yield f"FairFace, points lost in learning {task}", lost, "at most", 5
        yield (
            "FairFace, Fréchet distance over the baseline's",
            fairface["frechet"].get("ratio"),
            "at most",
            0.5,
        )
