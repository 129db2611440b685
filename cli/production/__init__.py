"""The producer's commands: training, generating, clustering and their reports."""
