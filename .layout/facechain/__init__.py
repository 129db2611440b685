"""facechain is a peer-to-peer ledger of synthetic faces and other AI-generated images.

Importing this package must stay fast, so `__version__` is computed on first access.
"""

from typing import TYPE_CHECKING

__version__: str

if not TYPE_CHECKING:  # a module-level __getattr__ would hide misspelt names from type checkers

    def __getattr__(name: str) -> str:
        if name != "__version__":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from .version import find_version  # noqa: PLC0415 - rarely needed

        return find_version()
