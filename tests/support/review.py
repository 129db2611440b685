"""A review page that is served for photographs with drawn faces."""

from contextlib import asynccontextmanager

from facechain.cli.anonymize.review_server import ReviewServer
from facechain.media.anonymization.anonymize_folder import open_run
from facechain.media.anonymization.anonymize_review_and_mark import Anonymizer
from facechain.media.anonymization.review.review_folder import ReviewFolder
from facechain.media.anonymization.review_session import ReviewSession
from support.photographs import DETECTOR


@asynccontextmanager
async def reviewing(root, detector=DETECTOR):
    """Anonymise `root`/photos into `root`/out, and yield the server of their review page."""
    review = ReviewFolder(root / "private")
    with open_run(root / "photos", root / "out", Anonymizer(detector=detector), review) as run:
        assert run.finish_all(lambda *_: None).failed == ()
        server = ReviewServer(ReviewSession(run))
        async with server.listening():
            yield server
