"""`facechain testnet` runs a network of several node processes on this machine."""
