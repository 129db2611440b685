"""The outbox: the folder on disk in which batches wait until they are sent, and which remembers what a key has signed."""
