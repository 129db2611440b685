"""Commands that mark image files as AI-generated, with watermarks and signed metadata, and that read such marks."""
