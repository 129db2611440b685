"""Leaves out a batch's two charts, which take most of the time of a small `produce`."""

from facechain.gan.producing.clusters import files


def skip_charts(monkeypatch):
    for name in ("cluster_scatter", "size_histogram"):
        monkeypatch.setattr(files, name, lambda *_: None)
