"""Deals with the paths in a node's settings, which a new server may not have."""

import json
import re
from pathlib import Path

from facechain.node.keys.keystore import SUFFIX
from facechain.node.settings.config import SETTINGS, SettingsError, load_config
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import write_file

from .non_store_files import items_of


def files_named_elsewhere(layout: DataDir) -> list[str]:
    """Return a warning for each file that config.toml names, and that even a backup with keys lacks."""
    try:
        config = load_config(overrides={"data_dir": layout.root})
    except SettingsError as error:
        return [f"could not check whether the settings refer to other files: {error}"]
    copied = [layout.genesis_file, *(layout.root / item.name for item in items_of(with_keys=True))]
    warnings = []
    for name in SETTINGS:
        value = getattr(config, name)
        if name.endswith("_key") and isinstance(value, str) and ("/" in value or value.endswith(SUFFIX)):
            value = Path(value)
        if name == "data_dir" or not isinstance(value, Path):
            continue
        if not any(value.absolute().is_relative_to(place.absolute()) for place in copied):
            warnings.append(
                f"the {name} setting points to {value}, which was not copied; back it up separately"
            )
    return warnings


def move_settings(layout: DataDir, origin: str, file: Path | None = None) -> None:
    """Rewrite the paths in config.toml that point into `origin`, so that they point into `layout`.

    `origin` is the former data directory. `file`, if given, is a copy of the settings that is about to become
    config.toml, and is rewritten instead.
    """
    file = file or layout.config_file
    if not file.exists():
        return
    old, new = (json.dumps(path, ensure_ascii=False)[1:-1] for path in (origin, str(layout.root.resolve())))
    text = file.read_bytes()
    start = rb"""(=\s*["'])%s(?=["'/])""" % re.escape(old.encode(errors="surrogateescape"))
    moved = re.sub(start, lambda found: found[1] + new.encode(errors="surrogateescape"), text)
    if moved != text:
        write_file(file, moved, mode=file.stat().st_mode & 0o777)
