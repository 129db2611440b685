"""API tokens, and which of them may call which route."""
