"""Requests to a node's HTTP API, its answers as typed values, and the errors of the client."""
