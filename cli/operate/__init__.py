"""Commands that create a network and run a node."""
