"""Decides whether one image is a copy of another, by aligning the two and comparing them region by region."""
