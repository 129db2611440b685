"""Measures and labels photographs of faces, as portrait training and the privacy reports both do."""
