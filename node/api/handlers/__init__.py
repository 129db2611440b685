"""The request handlers of the HTTP API, and the context that they share."""
