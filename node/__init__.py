"""The node: store, mempool, miner, peer connections, synchronisation, HTTP API and explorer.

This package adds disk, clock and network I/O to the pure rules of `facechain.consensus`. It never imports
`facechain.gan`, so a validator runs without torch.
"""
