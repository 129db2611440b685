"""The GAN's networks and losses, with their configuration, presets and checkpoint files."""
