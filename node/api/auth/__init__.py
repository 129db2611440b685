"""Authentication for the HTTP API: tokens, their scopes, and access to the admin routes."""
