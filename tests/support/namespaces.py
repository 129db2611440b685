"""The start of a command line that runs a program in a network namespace with loopback alone."""

ONLY_LOOPBACK = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
"""Ray probes an outside address to find its own, so it runs where there is none."""
