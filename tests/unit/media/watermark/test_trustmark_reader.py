"""Several threads may share one reader of TrustMarks."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait

from facechain.media.watermark import trustmark
from facechain.media.watermark.trustmark_reader import TrustMarkReader


def test_a_second_thread_waits_for_the_models_that_the_first_is_loading(monkeypatch):
    models, loads, loading, may_finish = object(), [], threading.Event(), threading.Event()

    def load(folder):
        loads.append(folder)
        loading.set()
        may_finish.wait()
        return models

    monkeypatch.setattr(trustmark, "open_trustmarks", load)
    reader = TrustMarkReader(None)
    with ThreadPoolExecutor(2) as threads:
        first = threads.submit(reader.open)
        loading.wait()
        second = threads.submit(reader.open)
        wait([second], timeout=0.1)  # gives it the chance to return too early
        may_finish.set()
    assert (first.result(), second.result(), loads) == (models, models, [None])


def test_an_optional_reader_does_not_advise_installing_the_package(monkeypatch, tmp_path):
    monkeypatch.setattr(trustmark, "find_spec", lambda _: None)
    for models, is_optional, count in ((None, True, 0), (tmp_path, True, 1), (None, False, 1)):
        warnings = []
        assert TrustMarkReader(models, warnings.append, is_optional=is_optional).open() is None
        assert len(warnings) == count
