"""Reads a batch of images from disk, treating it as untrusted input, and checks it before anything is signed."""
