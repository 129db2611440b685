"""Sends files to peers, and fetches from them the files that are due.

Images travel by block (`serving`, `fetching`). Mirrors and repairs also ask by
set (`sets`). `peer_message_dispatch` runs both, and `upkeep` looks for losses.
"""
