"""Uploads what a batch has besides its statements: file list, images, labels, attachments and model."""
