"""Asks a node about earlier registrations and keys. The answers guard against mistakes, and are not verified."""
