"""Offline verification for auditors: proof formats, the light client that checks them, and audit results."""
