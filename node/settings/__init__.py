"""A node's configuration: its settings, the layout of its data directory, and the genesis file."""
