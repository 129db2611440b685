"""Audits one image or hash, or many one by one: its registrations, their proofs, and generating it again."""
