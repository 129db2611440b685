"""Another name for `facechain.client`, which stays supported.

Only type checkers and editors read this file. At run time, the hook in `facechain.old_paths` returns the package itself.
"""

from facechain.client import *  # noqa: F403 - exactly the names that the client exports
