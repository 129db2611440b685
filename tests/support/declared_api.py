"""The classes of the declared Python API, and real results of its calls, for tests that must hold for all of them."""

import dataclasses
import inspect
import pkgutil
from collections.abc import Iterator, Mapping
from contextlib import closing
from importlib import import_module
from pathlib import Path

from facechain import client
from facechain.client import MarkingClient, NodeClient, read_link, verify_data_set, verify_proof
from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.anonymization import ALIGNED, anonymize_files, anonymize_image
from facechain.media.marks import mark_files
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER
from support.marking import marker, signer_files
from support.pictures import make_picture
from support.submitting import images, produced

PACKAGES = ("client", "media.marks", "media.anonymization", "gan")


def declared() -> dict[str, object]:
    """Return everything that the declared packages export, by name."""
    packages = [import_module(f"facechain.{name}") for name in PACKAGES]
    return {name: getattr(package, name) for package in packages for name in package.__all__}


def declared_classes() -> list[type]:
    """Return the exported classes, and those that an exported function names as its result."""
    found = {value for value in declared().values() if inspect.isclass(value)}
    for function in filter(inspect.isfunction, declared().values()):
        result = str(inspect.signature(function).return_annotation)
        found |= {
            value
            for name, value in function.__globals__.items()
            if name in result and dataclasses.is_dataclass(value) and value.__module__ == function.__module__
        }
    return sorted(found, key=lambda kind: kind.__name__)


def error_classes() -> list[type]:
    """Return the exported errors, and every subclass with which the client may raise one of them."""
    for module in pkgutil.walk_packages(client.__path__, f"{client.__name__}."):
        import_module(module.name)
    found = [kind for kind in declared_classes() if issubclass(kind, BaseException)]
    for kind in found:
        found += (
            sub
            for sub in kind.__subclasses__()
            if sub not in found and sub.__module__.startswith("facechain.")
        )
    return found


def reachable(value: object) -> Iterator[object]:
    """Yield a value if it is a result or an error, and then every such value inside it."""
    if isinstance(value, ReportedError):
        yield value
    elif dataclasses.is_dataclass(value):
        yield value
        for field in dataclasses.fields(value):
            yield from reachable(getattr(value, field.name))
    elif isinstance(value, Mapping | tuple | list):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from reachable(item)


def real_results(server: ApiThread, folder: Path) -> list[object]:
    """Use the API as a program would, with a node that mines after each submission, and return what it gave."""
    network = server.genesis.network_id.hex()
    with NodeClient(server.url, token=server.token, network=network, data_dir=folder / "data") as node:
        return [*_of_batches(node, folder, network), *_of_chain(node), *_of_marks(node, server, folder)]


def _of_batches(node: NodeClient, folder: Path, network: str) -> Iterator[object]:
    batch, plain = produced(folder / "batch", 20), images(folder / "plain", start=100)
    image, unknown = next(plain.iterdir()), make_picture(999).data
    yield node.dry_run(batch)
    yield (receipt := node.submit(batch, key=SUBMITTER, wait=1, title="Twenty faces"))
    yield receipt.upload, read_link(receipt.link), node.submit(plain, key=SUBMITTER, wait=1)
    yield node.look_up(image), node.audit(image), node.audit(unknown), node.detect(image)
    yield list(node.audit_many([plain, b"not an image"])), list(node.detect_many([unknown, b"not an image"]))
    yield (audit := node.audit_batch(batch)), node.audit_data_set(batch), node.audit_data_set(plain)
    for subject in (image, unknown):
        yield (proof := node.proof(subject)), verify_proof(subject, proof.content, network=network)
    yield verify_data_set(batch, [node.proof(audit).content], network=network)
    yield node.data_sets(), node.fetch(receipt.batch, folder / "fetched"), node.upload(folder / "fetched")
    yield node.compliance(receipt.batch, sample=1)
    encrypted = node.submit([make_picture(200).data], key=SUBMITTER, encrypt=True, wait=1)
    yield node.save_images(encrypted.batch, folder / "saved", key=SUBMITTER)
    yield node.erase(image, key=SUBMITTER), node.retract(image, key=SUBMITTER, reason="a test", wait=1)
    yield node.audit(image)
    try:
        node.submit([unknown], key=STRANGER)
    except client.NodeRefused as error:
        yield error, node.resume(key=STRANGER)


def _of_chain(node: NodeClient) -> Iterator[object]:
    for name in ("status", "genesis", "roles", "proposals", "checkpoints", "upgrades"):
        yield node.ask(lambda api, name=name: getattr(api, name)())
    yield node.ask(lambda api: api.account(SUBMITTER.public)), node.ask(lambda api: api.block(1))
    with closing(node.events()) as events:
        yield next(events)


def _of_marks(node: NodeClient, server: ApiThread, folder: Path) -> Iterator[object]:
    face, real = folder / "face.png", folder / "real.png"
    real.write_bytes(make_picture(301, side=64).data)
    face.write_bytes(make_picture(300, side=64).data)
    yield anonymize_image(real.read_bytes(), ALIGNED, replace=False)
    yield anonymize_files(real, folder / "anonymized", ALIGNED, replace=False)
    with marker() as signing:
        yield mark_files(face, folder / "marked", signing)
    options = {"key": SUBMITTER, "token": server.token, "data_dir": folder / "marks", **signer_files(folder)}
    with MarkingClient(server.url, **options) as marking:
        yield (marked := marking.mark(face.read_bytes(), "example", watermark=False))
        marking.flush()
        yield marking.receipt(marked), node.detect(marked.data)
