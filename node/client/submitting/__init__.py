"""Signs and submits statements: batches through the outbox, with their image uploads, withdrawals and erasures."""
