"""The low-level client: HTTP requests to a node, its responses as typed values, and the client's errors."""
