"""What administrators need besides checkpoint votes: checks before a change of roles, and recovery from a stolen key."""
