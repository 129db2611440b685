"""Where the modules of earlier releases are now, so that programs which import them by their old paths go on working.

Owns the one table from old to new. An old path gives the very module that lies at the new one, never a copy.
"""

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any, Final

MOVED: Final[dict[str, str]] = {
    "cli.answers": "node.client.answers",
    "cli.audit_privacy": "cli.printed.audit_privacy",
    "cli.audit_report": "cli.printed.audit",
    "cli.audited_image": "node.client.audited_image",
    "cli.auditing": "node.client.audit",
    "cli.delivery": "node.client.delivery",
    "cli.demo_faces": "cli.demo.faces",
    "cli.demo_story": "cli.demo.story",
    "cli.expression_report": "cli.printed.expression",
    "cli.hexadecimal": "cli.common.hexadecimal",
    "cli.keyring": "cli.common.keyring",
    "cli.keys": "cli.key",
    "cli.network_presets": "cli.common.network_presets",
    "cli.objects": "node.client.objects",
    "cli.options": "cli.common.options",
    "cli.outbox": "node.client.outbox",
    "cli.output": "cli.common.output",
    "cli.producer_cluster": "cli.cluster",
    "cli.producer_generate": "cli.generate",
    "cli.producer_options": "cli.common.producer_options",
    "cli.producer_privacy": "cli.privacy_report",
    "cli.producer_produce": "cli.produce",
    "cli.producer_train": "cli.train",
    "cli.report_mining": "cli.report",
    "cli.stopping": "cli.common.stopping",
    "cli.submission": "node.client.submission",
    "cli.testnet_branches": "cli.testnet.branches",
    "cli.testnet_founding": "cli.testnet.founding",
    "cli.testnet_hosts": "cli.testnet.hosts",
    "cli.testnet_namespaces": "cli.testnet.namespaces",
    "cli.testnet_network": "cli.testnet.network",
    "cli.testnet_process": "cli.testnet.process",
    "cli.testnet_record": "cli.testnet.record",
    "cli.testnet_scenario": "cli.testnet.scenario",
    "cli.testnet_site": "cli.testnet.site",
    "cli.testnet_topology": "cli.testnet.topology",
    "cli.testnet_view": "cli.testnet.view",
    "cli.upgrade": "cli.network_upgrade",
    "gan.assessment": "gan.metrics.assessment",
    "gan.batchfolder": "gan.batch.folder",
    "gan.checkpoints": "gan.model.checkpoints",
    "gan.cluster_files": "gan.clusters.files",
    "gan.cluster_quality": "gan.clusters.quality",
    "gan.clustering": "gan.clusters.clustering",
    "gan.collapse": "gan.training.collapse",
    "gan.config": "gan.model.config",
    "gan.cost": "gan.model.cost",
    "gan.datasets": "gan.data.datasets",
    "gan.distributed": "gan.training.distributed",
    "gan.duplicates": "gan.data.duplicates",
    "gan.ema": "gan.model.ema",
    "gan.embedded": "gan.faces.embedded",
    "gan.engine": "gan.batch.engine",
    "gan.evaluation": "gan.metrics.frechet",
    "gan.event_log": "gan.training.event_log",
    "gan.feature_space": "gan.clusters.feature_space",
    "gan.filter": "gan.batch.filter",
    "gan.generation": "gan.faces.generation",
    "gan.imagestore": "gan.batch.imagestore",
    "gan.kmeans": "gan.clusters.kmeans",
    "gan.latents": "gan.model.latents",
    "gan.layers": "gan.model.layers",
    "gan.loop": "gan.training.loop",
    "gan.losses": "gan.model.losses",
    "gan.networks": "gan.model.networks",
    "gan.presets": "gan.model.presets",
    "gan.privacy.accounting": "gan.training.private.accounting",
    "gan.privacy.clipping": "gan.training.private.clipping",
    "gan.privacy.recipe": "gan.training.private.recipe",
    "gan.privacy.secret": "gan.training.private.secret",
    "gan.privacy.training": "gan.training.private.step",
    "gan.produce": "gan.batch.produce",
    "gan.provenance": "gan.batch.provenance",
    "gan.ray_engine": "gan.batch.ray_engine",
    "gan.references": "gan.batch.references",
    "gan.residual": "gan.model.residual",
    "gan.run_lock": "gan.training.run_lock",
    "gan.runs": "gan.training.runs",
    "gan.schedule": "gan.model.schedule",
    "gan.selection": "gan.batch.selection",
    "gan.sheets": "gan.faces.sheets",
    "node.address_gossip": "node.peers.gossip",
    "node.api.server": "node.http_server",
    "node.backlog": "node.peers.backlog",
    "node.batch_folder": "node.client.batch.folder",
    "node.batch_images": "node.client.batch.images",
    "node.batch_stages": "node.client.batch.stages",
    "node.block_store": "node.blocks.block_store",
    "node.bounded_files": "node.client.batch.bounded_files",
    "node.chain_index": "node.blocks.index",
    "node.chain_runner": "node.chain.runner",
    "node.chain_update": "node.chain.update",
    "node.chainstate": "node.chain.state",
    "node.clock_watch": "node.chain.clock_watch",
    "node.config": "node.settings.config",
    "node.config_kinds": "node.settings.kinds",
    "node.data_dir": "node.settings.data_dir",
    "node.dialer": "node.peers.dialer",
    "node.equivocation_watch": "node.peers.equivocation_watch",
    "node.evidence": "node.proofs.evidence",
    "node.genesis_file": "node.settings.genesis_file",
    "node.header_load": "node.chain.header_load",
    "node.hub": "node.peers.hub",
    "node.hub_inbox": "node.peers.inbox",
    "node.hub_work": "node.peers.work",
    "node.intake": "node.chain.intake",
    "node.keystore": "node.keys.keystore",
    "node.light_proofs": "node.proofs.light",
    "node.mentions": "node.proofs.mentions",
    "node.meta_keys": "node.store.meta_keys",
    "node.migrations": "node.store.migrations",
    "node.moves": "node.chain.moves",
    "node.node_key": "node.keys.node_key",
    "node.orphans": "node.chain.orphans",
    "node.peer_admin": "node.peers.admin",
    "node.peer_door": "node.peers.door",
    "node.peer_link": "node.peers.link",
    "node.peer_store": "node.peers.store",
    "node.peering": "node.peers.peering",
    "node.pkcs8": "node.keys.pkcs8",
    "node.private_files": "node.keys.private_files",
    "node.protocol.peer_bans": "node.peers.rules.bans",
    "node.protocol.peer_book": "node.peers.rules.book",
    "node.protocol.peer_buckets": "node.peers.rules.buckets",
    "node.protocol.peer_clock": "node.peers.rules.clock",
    "node.protocol.peer_counts": "node.peers.rules.counts",
    "node.protocol.peer_duplicates": "node.peers.rules.duplicates",
    "node.protocol.peer_entry": "node.peers.rules.entry",
    "node.protocol.peer_eviction": "node.peers.rules.eviction",
    "node.protocol.peer_gossip": "node.peers.rules.gossip",
    "node.protocol.peer_groups": "node.wire.address_groups",
    "node.protocol.peer_outbound": "node.peers.rules.outbound",
    "node.protocol.peer_pending": "node.wire.pending_sockets",
    "node.pruned_body": "node.blocks.pruned_body",
    "node.recent": "node.peers.recent",
    "node.reorg_watch": "node.chain.reorg_watch",
    "node.runs": "node.store.record_runs",
    "node.sealing": "node.chain.sealing",
    "node.self_check": "node.chain.self_check",
    "node.stored_block": "node.blocks.stored_block",
    "node.template": "node.chain.template",
    "node.turns": "node.chain.turns",
    "node.version_watch": "node.chain.version_watch",
    "node.view_keys": "node.keys.view_keys",
    "node.waiting": "node.chain.waiting",
}
"""Old path to new path, both below `facechain`; what lies in a package moves with it."""

PARTED: Final[dict[str, tuple[str, ...]]] = {
    "cli.authoring": ("cli.common.statements", "node.client.authoring"),
    "cli.client": ("node.client.access", "node.client.api", "node.client.http"),
    "cli.client_images": ("node.client.access", "node.client.api", "node.client.images"),
    "cli.header_chain": ("node.client.api", "node.client.header_chain"),
    "cli.producer": ("cli.train", "cli.generate", "cli.cluster", "cli.produce", "cli.privacy_report"),
    "cli.role_proof": ("cli.printed.role_proof", "node.client.role_proof"),
    "node.batch_source": ("node.client.batch.source", "node.client.batch.opened", "consensus.archive"),
}
"""Old path of a module whose names are in several modules now."""

RENAMED: Final[dict[str, dict[str, str]]] = {
    "cli.client": {"NodeClient": "NodeApi"},
    "cli.client_images": {"ImageClient": "NodeApi", "ask_images": "ask_node"},
    "cli.header_chain": {"ProofClient": "NodeApi"},
}
"""Names in modules of `PARTED` that are called otherwise now: old to new."""

FOLDERS: Final[dict[str, str]] = {
    "cli.demo": "cli.demo.commands",
    "cli.testnet": "cli.testnet.commands",
    "gan.training": "gan.training.step",
}
"""Modules that became a package of the same path, and the module in it that has their names now."""

_ROOT: Final = f"{__package__}."


def new_path(path: str) -> str | None:
    """Return where the module of an old path is, both without `facechain.`; None when it did not move."""
    head, tail = path, ""
    while head:
        if head in MOVED:
            return MOVED[head] + tail
        head, _, last = head.rpartition(".")
        tail = f".{last}{tail}"
    return None


class OldPaths:
    """Finds modules by their old paths: a finder and loader of the import system."""

    @staticmethod
    def find_spec(name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        """Return how to load an old path; None for everything else, also for what is not at the new path."""
        if not name.startswith(_ROOT):
            return None
        path = name.removeprefix(_ROOT)
        if path not in PARTED:
            new = new_path(path)
            if new is None:
                return None
            from importlib.util import find_spec  # noqa: PLC0415 - only users of old paths wait for it

            if find_spec(_ROOT + new) is None:
                return None
        return ModuleSpec(name, OldPaths)  # type: ignore[arg-type]

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """Leave it to the import system to make an empty module."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """Put the module at the new path in the place of the empty one, or fill it with the names of several."""
        path = module.__name__.removeprefix(_ROOT)
        if (new := new_path(path)) is not None:
            sys.modules[module.__name__] = import_module(_ROOT + new)
            return
        for part in PARTED[path]:
            names = vars(import_module(_ROOT + part))
            vars(module).update({name: value for name, value in names.items() if name[0] != "_"})
        for old, new in RENAMED.get(path, {}).items():
            setattr(module, old, getattr(module, new))

    @staticmethod
    def get_code(name: str) -> CodeType:
        """Return what `python -m` runs for an old path."""
        new = new_path(name.removeprefix(_ROOT))
        program = f"import runpy; runpy.run_module({_ROOT + str(new)!r}, run_name='__main__', alter_sys=True)"
        return compile(program, f"<{name}>", "exec")


def names_of(package: str) -> Callable[[str], Any]:
    """Return a `__getattr__` for a package of `FOLDERS`, which has the names of the module that it was."""
    module = _ROOT + FOLDERS[package.removeprefix(_ROOT)]

    def find(name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return getattr(import_module(module), name)

    return find


def install() -> None:
    """Let the import system ask here first; a package of an old path would else load its modules twice."""
    if OldPaths not in sys.meta_path:
        sys.meta_path.insert(0, OldPaths)
