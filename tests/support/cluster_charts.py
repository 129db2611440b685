"""Leaves out a batch's charts, which take most of the time of a small `produce`."""


def skip_cluster_files(monkeypatch):
    monkeypatch.setattr("facechain.gan.producing.batch_records.write_clustering", lambda *_: None)


def skip_charts(monkeypatch):
    for name in ("cluster_scatter", "size_histogram"):
        monkeypatch.setattr(f"facechain.gan.producing.clusters.files.{name}", lambda *_: None)
