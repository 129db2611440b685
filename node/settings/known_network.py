"""Finds the network to which a data directory belongs."""

from facechain.system.data_dir import DataDir


def known_network(data_dir: DataDir) -> bytes | None:
    """Return the network id from the data directory's genesis file, or None if there is no such file."""
    from .genesis_file import read_genesis  # noqa: PLC0415 - every command loads this module, and few need a genesis

    try:
        return read_genesis(data_dir.genesis_file).network_id
    except FileNotFoundError:
        return None
