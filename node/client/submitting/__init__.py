"""From a batch to statements on the chain: the outbox, delivery and the upload of images."""
