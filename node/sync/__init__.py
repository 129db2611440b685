"""Chain synchronisation, statement relay and image fetching, as state machines without I/O.

Each machine takes decoded messages and the current time, and returns actions. Start with `synchronizer` for blocks
and `statement_relay` for statements. The package must not import asyncio, aiohttp or socket, so that a thousand nodes
can be simulated in one process.
"""
