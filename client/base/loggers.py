"""Names the client's loggers."""

import logging


def client_logger(module: str) -> logging.Logger:
    """Return the logger for a module of the client.

    The loggers are below `facechain.node.client`, because that is the name which programs configure.
    """
    return logging.getLogger(module.replace("facechain.client", "facechain.node.client", 1))
