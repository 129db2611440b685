"""Finds the version that a submission replaces, and what that version states."""
