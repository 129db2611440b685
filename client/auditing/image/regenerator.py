"""Generates audited images again on this machine, and compares them with their registrations.

Four rules keep the answer sound:

- A match counts only for pixels that were decoded here, or for a pixel hash. Nothing on the chain ties a record's
  file hash to its pixel hash.
- A match proves a file only if that holds nothing but those pixels and metadata.
- Anybody can register somebody else's image with a false seed. So an image fails only if no registration gives it,
  and one by the author of the deciding registration was tried.
- Samples are drawn here, from the system's randomness, so neither an author nor a node can predict them.
"""

import asyncio
import os
import secrets
from collections import Counter, deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from threading import Lock
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    ExitCode,
    RefusedError,
    UsageError,
)
from facechain.client.submitting.lookups.batch_parts import published_seed
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.model_terms import has_declared_origin
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.hashing import sha256
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.published_model import PublishedModel
from facechain.media.portraits.recipe import (
    CannotRegenerate,
    PortraitRecipe,
    check_generated,
    checked_seed,
    names_portraits,
    portrait_recipe,
)
from facechain.media.verdict.examine_image import examine_image
from facechain.system.errors import ExplainedError, FileRejected
from facechain.system.resources import usable_cores

from .image_reading import AuditedImage, read_image, registered_pixels
from .regeneration_result import PROVEN, Reproduction, not_tried, outcome_of

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.judgement import JudgedClaim, Judgement
    from facechain.consensus.image_records import Record
    from facechain.media.pixels.pixel_hashing import Pixels

    from .audit import Audit
    from .bulk_audit import Audited


SAMPLE_IMAGES: Final = 32
"""The size of the random sample of a batch. It exposes a batch with a tenth of false images 96 times in 100."""
AHEAD_PER_CORE: Final = 32
"""How many images may wait for each core, so that the cores stay busy while evidence is fetched."""
GROUP_IMAGES: Final = 16
"""The most portraits that a thread takes at once. The generator empties the processor's caches, so the work around
it costs about twice as much if the two take turns for each image."""
NOT_SAMPLED: Final = not_tried("not in the random sample of its batch; use --regenerate to check every image")
NO_SEED: Final = not_tried("only `portraits` with a registered seed can be proven synthetic")
"""The result for an image that was registered without a model or without a seed.

It is not used if the user asked to regenerate the image.
"""

type Compare = Callable[[Record, AuditedImage | None], Reproduction]
"""A blocking function that generates one image of a batch, and compares it with its record's pixel hash."""

type ReadFile = Callable[[], bytes] | None
"""Reads an audited file again, also from an archive or a table, since an audit keeps only its hashes."""

type OpenedPart = PortraitRecipe | Compare | Reproduction
"""How to generate the images of a batch's part, or else their result, which says why they are not generated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegenerationPolicy:
    """Which images are generated again, and with what."""

    regenerate: bool | None = None
    """True for all, with an error where it cannot be tried. False for none. None for a sample of built-in portraits."""
    seed: bytes | None = None
    """The seed of a private batch."""
    open_generator: Callable[[Provenance, bytes], Compare] | None = None
    """Opens a model other than `portraits`, given the verified seed. It is used only if `regenerate` is True."""


def _how_to_run(provenance: Provenance) -> str:
    """Return what a reader needs to generate the images of another model, to be added to a sentence."""
    options = "--regenerate" if provenance.header.public else "--regenerate --seed SEED"
    if provenance.model is not None and built_in_generator(provenance.model.stage.artifact):
        return f"; to run it anyway, pass {options}"
    if (published := PublishedModel.of(provenance)) is not None:
        return f"; to run it anyway, fetch it with --include-model, and pass {options} --generator {published.name}"
    return f"; with its file, pass {options} --generator"


@cache
def _threads(_process: int) -> ThreadPoolExecutor:
    """Return one thread for each core, however many audits run. A forked process needs threads of its own."""
    return ThreadPoolExecutor(usable_cores(), thread_name_prefix="regenerate")


class Regenerator:
    """Generates the images of one audit again, on all cores. Use it in a `with` block. Offline, `client` is None."""

    def __init__(self, client: NodeApi | None, policy: RegenerationPolicy) -> None:
        self._client = client
        self._policy = policy
        self._computing: set[asyncio.Future[Any]] = set()
        self._parts: dict[bytes, OpenedPart] = {}
        self._group: _PortraitGroup | None = None
        self._opening = asyncio.Lock()
        self._downloading = asyncio.Lock()
        self._seen: Counter[bytes] = Counter()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for future in self._computing:
            future.cancel()

    def _compute[ResultT](self, work: Callable[[], ResultT]) -> asyncio.Future[ResultT]:
        """Queue a blocking function for the threads that all audits share."""
        future = asyncio.get_running_loop().run_in_executor(_threads(os.getpid()), work)
        self._computing.add(future)
        future.add_done_callback(self._computing.discard)
        return future

    async def check_audit(self, audit: Audit, read: ReadFile = None) -> Audit:
        """Return an audit with the result of generating its image again."""
        if audit.judgement is None:
            return audit
        if audit.image is None and _is_decided_by_another_file(audit.judgement, audit.digest):
            why = "only a file's hash was given, and another file decides its result"
            if audit.result is not Result.VERIFIED:
                return audit.with_reproduction(not_tried(why))
            return audit.with_reproduction(
                self._cannot(CheckFailedError(why, advice="audit the file itself"))
            )
        return audit.with_reproduction(
            await self.check(
                audit.judgement,
                is_copy=audit.is_copy,
                is_file=audit.image is not None,
                image=audit.image,
                read=read,
            )
        )

    async def check(
        self,
        judgement: Judgement,
        *,
        is_copy: bool,
        is_file: bool,
        image: AuditedImage | None = None,
        read: ReadFile = None,
    ) -> Reproduction:
        """Try the registrations of an image until one gives it.

        `is_copy` means that they are those of a similar image, and `is_file` that a file was audited, not a hash.
        """
        deciding = judgement.deciding
        if deciding is None or deciding.provenance is None:
            return not_tried("there is no valid registration")
        if is_copy:
            return not_tried("these are not the registered pixels")
        claims = [(claim, claim.provenance) for claim in judgement.claims if claim.provenance is not None]
        claims.sort(key=lambda pair: pair[0] is not deciding)
        is_drawn = [self._draw(provenance) for _, provenance in claims if names_portraits(provenance)]
        tried: list[tuple[JudgedClaim, bytes, Reproduction]] = []
        for claim, provenance in claims:
            has_pixels = claim.is_of_the_pixels or (False if is_file else None)
            found = await self.check_record(
                await self.open_part(provenance),
                provenance.record,
                image,
                has_pixels=has_pixels,
                is_drawn=any(is_drawn),
                read=read,
            )
            tried.append((claim, provenance.author, found))
            if found.regenerated:
                break
        refuted = [item for item in tried if item[2].regenerated is False]
        if not found.regenerated:
            found = next(
                (result for _, key, result in refuted if key == deciding.provenance.author), tried[0][2]
            )
        return replace(found, refuted_authors=tuple(dict.fromkeys(claim.author for claim, _, _ in refuted)))

    def _draw(self, provenance: Provenance) -> bool:
        """Decide whether the next image of a batch is in the sample, without knowing how many will follow.

        These are the images that reservoir sampling admits, so they include a uniform sample of `SAMPLE_IMAGES`.
        """
        batch = provenance.author + provenance.header.group
        self._seen[batch] += 1
        return secrets.randbelow(self._seen[batch]) < SAMPLE_IMAGES

    async def check_record(
        self,
        part: OpenedPart,
        record: Record,
        image: AuditedImage | None,
        *,
        has_pixels: bool | None,
        is_drawn: bool,
        read: ReadFile = None,
    ) -> Reproduction:
        """Generate the image of one record. `part` comes from `open_part`.

        `has_pixels` says whether what is audited has the record's pixel hash. It is None for a bare file hash.
        """
        if isinstance(part, Reproduction):
            return part
        if has_pixels is not False:
            if not (is_drawn or self._policy.regenerate):
                return NOT_SAMPLED
            try:
                found = await self._compare(part, record, image, read)
                if not found.regenerated or has_pixels:
                    return self.of_file_with(found, None if image is None else image.further_data)
                file = await self._registered_file(part, record)
                if file is not None and file.pixel_hash == record.pixel_hash:
                    return self.of_file_with(found, file.further_data)
            except (ClientError, ExplainedError) as error:
                return self._cannot(error)
        return Reproduction(regenerated=False, text="the file's pixels do not match its record")

    def of_file_with(self, found: Reproduction, further_data: str | None) -> Reproduction:
        """Return `found.of_file_with`, with an error if the policy requires the proof that is thereby lost."""
        if (result := found.of_file_with(further_data)) is found:
            return found
        error = CheckFailedError(result.text, advice="fetch the registered file, and check that")
        return replace(result, error=self._cannot(error).error)

    async def _compare(
        self, part: PortraitRecipe | Compare, record: Record, image: AuditedImage | None, read: ReadFile
    ) -> Reproduction:
        if not isinstance(part, PortraitRecipe):
            return await self._compare_with_tolerance(part, record, image, read)
        if self._group is None or (place := self._group.join(part, record, image)) is None:
            self._group, place = _PortraitGroup(self._compute, part, record, image), 0
        return (await asyncio.shield(self._group.results))[place]

    async def _compare_with_tolerance(
        self, compare: Compare, record: Record, image: AuditedImage | None, read: ReadFile
    ) -> Reproduction:
        """Compare the regenerated image with the audited file, allowing for rounding differences.

        If that is inconclusive, compare it with the node's copy. Raise ClientError if that is inconclusive
        too.
        """
        found = await self._compute(lambda: compare(record, _decoded(read) or image))
        if found.regenerated is None:
            async with self._downloading:
                if (data := await self._download(record)) is not None:
                    found = await self._compute(lambda: compare(record, _decoded(lambda: data) or image))
        if found.regenerated is None:
            raise found.error or CheckFailedError(found.text)
        return found

    async def _download(self, record: Record) -> bytes | None:
        with suppress(ClientError):
            return None if self._client is None else await self._client.image_object(record.file_hash)
        return None

    async def _registered_file(self, part: OpenedPart, record: Record) -> AuditedImage | None:
        async with self._downloading:  # files can be large, so one is held at a time
            data = await self._download(record)
            if data is None and isinstance(part, PortraitRecipe):
                data = await self._compute(partial(_portrait_file, part, record))
            if data is None or sha256(data) != record.file_hash:
                raise CheckFailedError(
                    "the file with this hash was not compared, because the node did not send it",
                    advice="audit the file itself",
                )
            return await self._compute(partial(_examined, data))

    async def open_part(self, provenance: Provenance, seed: bytes | None = None) -> OpenedPart:
        """Return how to generate the images of a batch's part, or else their result, which says why not.

        `seed` is the public seed, if the caller has it already.
        """
        if self._policy.regenerate is False:
            return not_tried("regeneration was turned off")
        try:
            check_generated(provenance)
        except CannotRegenerate as error:
            if not self._policy.regenerate:
                if has_declared_origin(provenance) or provenance.has_replaced_faces:
                    # `NO_SEED` speaks of synthetic images, and this one may be a photograph.
                    return not_tried(error.message)
                return NO_SEED
            advice = "leave out --regenerate to check only the registration"
            return self._cannot(CheckFailedError(error.message, advice=advice))
        if not (names_portraits(provenance) or self._policy.regenerate):
            return not_tried(f"its model is not the built-in `portraits`{_how_to_run(provenance)}")
        async with self._opening:
            if provenance.batch not in self._parts:
                try:
                    seed = self._policy.seed or seed or await self._published_seed(provenance)
                    self._parts[provenance.batch] = await self._compute(partial(self._open, provenance, seed))
                except (ClientError, ExplainedError) as error:
                    self._parts[provenance.batch] = self._cannot(error)
            return self._parts[provenance.batch]

    def _open(self, provenance: Provenance, seed: bytes | None) -> OpenedPart:
        if self._policy.open_generator is not None and not names_portraits(provenance):
            return self._policy.open_generator(provenance, checked_seed(provenance, seed))
        recipe = portrait_recipe(provenance, seed)
        from facechain.media.regeneration import load_portraits

        try:
            load_portraits()
        except CannotRegenerate as error:
            raise RefusedError(error.message, advice=advice_of(error)) from error
        return recipe

    async def _published_seed(self, provenance: Provenance) -> bytes | None:
        if self._client is None or not provenance.header.public:
            return None
        try:
            return checked_seed(provenance, await published_seed(self._client, provenance.batch))
        except (ClientError, DecodeError, CannotRegenerate) as error:
            raise CheckFailedError(
                "the node did not send the batch's seed", advice="ask another node"
            ) from error

    def _cannot(self, cause: ClientError | ExplainedError) -> Reproduction:
        """Return the result for an image that could not be checked.

        The error's exit code is never `ExitCode.FAILED`, which would indicate a forgery.
        """
        error = (
            cause if isinstance(cause, ClientError) else UsageError(cause.message, advice=advice_of(cause))
        )
        error.exit_code = ExitCode.UNVOUCHED if cause.exit_code == ExitCode.FAILED else cause.exit_code
        return Reproduction(
            regenerated=None, text=str(error), error=error if self._policy.regenerate else None
        )


def _is_decided_by_another_file(judgement: Judgement, digest: bytes) -> bool:
    deciding = judgement.deciding
    if deciding is None or deciding.provenance is None:
        return False
    return digest not in {deciding.provenance.record.pixel_hash, deciding.provenance.record.file_hash}


async def regenerate_one(client: NodeApi, audit: Audit, policy: RegenerationPolicy) -> Audit:
    """Generate an audited image again. Raise ClientError if `policy` requires that, and it cannot be tried."""
    with Regenerator(client, policy) as regenerator:
        found = await regenerator.check_audit(audit)
    if found.reproduction is not None and found.reproduction.error is not None:
        raise found.reproduction.error
    return found


async def regenerate_each(
    client: NodeApi, audits: AsyncGenerator[Audited], policy: RegenerationPolicy
) -> AsyncGenerator[Audited]:
    """Generate the images of a bulk audit again, and yield its results in order."""

    async def check(item: Audited) -> Audited:
        return item if item.audit is None else replace(item, audit=await regenerator.check_audit(item.audit))

    with Regenerator(client, policy) as regenerator:
        async with aclosing(map_ahead(check, audits)) as results:
            async for item in results:
                yield item


async def map_ahead[ItemT, ResultT](
    work: Callable[[ItemT], Awaitable[ResultT]], items: AsyncGenerator[ItemT]
) -> AsyncGenerator[ResultT]:
    """Work on several items at once, and yield each result, in order, as soon as it is ready."""
    limit = AHEAD_PER_CORE * usable_cores()
    running: deque[asyncio.Future[Any]] = deque()
    reading: asyncio.Future[Any] | None = None
    try:
        while True:
            while running and (running[0].done() or len(running) >= limit):
                yield await running.popleft()
            reading = reading or asyncio.ensure_future(anext(items, None))
            await asyncio.wait(
                [reading, running[0]] if running else [reading], return_when=asyncio.FIRST_COMPLETED
            )
            if reading.done():
                if reading.exception() is not None or (item := reading.result()) is None:
                    break
                running.append(asyncio.ensure_future(work(item)))
                reading = None
        while running:
            yield await running.popleft()
        reading.result()  # an error comes after the results that precede it
    finally:
        unfinished = [*running, *([] if reading is None else [reading])]
        for task in unfinished:
            task.cancel()
        await asyncio.gather(*unfinished, return_exceptions=True)
        await items.aclose()


class _PortraitGroup:
    """Portraits that one thread generates together. Others can join while the group waits for a free thread."""

    def __init__(
        self,
        compute: Callable[[Callable[[], list[Reproduction]]], asyncio.Future[list[Reproduction]]],
        recipe: PortraitRecipe,
        record: Record,
        image: AuditedImage | None,
    ) -> None:
        self._recipe = recipe
        self._members = [(record, image)]
        self._lock = Lock()
        self._has_started = False
        self.results = compute(self._compare)

    def join(self, recipe: PortraitRecipe, record: Record, image: AuditedImage | None) -> int | None:
        """Add an image and return its place in `results`, or return None if it needs another group."""
        with self._lock:
            if self._has_started or len(self._members) == GROUP_IMAGES or recipe != self._recipe:
                return None
            self._members.append((record, image))
            return len(self._members) - 1

    def _compare(self) -> list[Reproduction]:
        from facechain.media.regeneration import render_portrait_group

        with self._lock:
            self._has_started = True
        made = render_portrait_group(self._recipe, [record.generator_index for record, _ in self._members])
        return [
            _compare_portrait(pixels, *member) for pixels, member in zip(made, self._members, strict=True)
        ]


def _compare_portrait(made: Pixels, record: Record, image: AuditedImage | None) -> Reproduction:
    from facechain.media.pixels.pixel_hashing import pixel_hash

    if pixel_hash(made) == record.pixel_hash:
        return Reproduction(regenerated=True, text=PROVEN, is_proven=True, difference_levels=0)
    given, levels = registered_pixels(image, record.pixel_hash), None
    if given is not None and (given.width, given.height) == (made.width, made.height):
        levels = int(abs(given.to_array().astype(int) - made.to_array()).max()) or None
    return Reproduction(
        regenerated=outcome_of(difference_levels=levels, tolerance_levels=0, is_comparable=given is not None),
        text="the registered seed produces different pixels, although this generator's output is the same on "
        "every machine",
        difference_levels=levels,
    )


def _decoded(read: ReadFile) -> AuditedImage | None:
    with suppress(ClientError, FileRejected, OSError):
        return None if read is None else read_image(read(), "")
    return None


def _portrait_file(recipe: PortraitRecipe, record: Record) -> bytes:
    """Encode a portrait as its producer did. A mark or another version of zlib gives other bytes."""
    from facechain.media.pixels.png_encoding import encode_as_registered
    from facechain.media.regeneration import render_portrait

    return encode_as_registered(render_portrait(recipe, record.generator_index).to_array(), record.file_hash)


def _examined(data: bytes) -> AuditedImage | None:
    from facechain.media.pixels.pixel_hashing import ImageRejected
    from facechain.node.keys.image_encryption import is_encrypted_image

    if is_encrypted_image(data):
        raise CheckFailedError(
            "the file with this hash was not compared, because it is encrypted",
            advice="audit the image itself",
        )
    try:
        return examine_image(data, "file").without_pixels()
    except ImageRejected as error:
        if error.code == "image-library":
            raise RefusedError("the file with this hash was not compared").because(error) from error
        return None
