"""Decoding images, and the pixel hash and perceptual hash that identify them."""
