"""Withdraws registrations (`retract`), and asks nodes to delete files (`erase`)."""
