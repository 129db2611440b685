"""What all handlers are built on: limits, errors, snapshots of the chain and stored images."""
