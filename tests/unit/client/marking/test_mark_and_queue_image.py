"""The identity of a request, under which its result is saved for a retry, does not change between releases."""

from dataclasses import fields, replace

from facechain.client.marking.mark_and_queue_image import MarkRequest
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks import MarkOptions, Model, SourceType
from facechain.media.watermark.strength import WatermarkStrength

REQUEST = MarkRequest(
    model=Model(name="m", version="1"),
    format="jpeg",
    quality=90,
    publication=Publication.PRIVATE,
    watermark=True,
    options=MarkOptions(source_type=SourceType.COMPOSITE, watermark_strength=WatermarkStrength.NORMAL),
    idempotency_key="order 1",
)


def test_it_is_the_text_that_release_0_4_0_used():
    assert REQUEST.identity((3, 4)) == (
        "(3, 4) MarkRequest(model=Model(name='m', version='1', weights=None), format='jpeg', quality=90, "
        "publication=<Publication.PRIVATE: 'private'>, watermark=True, options=MarkOptions("
        "source_type=<SourceType.COMPOSITE: 'composite'>, remove_prompts=False, "
        "watermark_strength=<WatermarkStrength.NORMAL: 'normal'>, watermark_optional=False), idempotency_key='order 1')"
    )


def test_every_option_is_part_of_it():
    others = {"source_type": None, "watermark_strength": "faint"}
    changed = [
        replace(REQUEST.options, **{item.name: others.get(item.name, True)}) for item in fields(MarkOptions)
    ]
    identities = {
        replace(REQUEST, options=options).identity((3, 4)) for options in (REQUEST.options, *changed)
    }
    assert len(identities) == len(changed) + 1
