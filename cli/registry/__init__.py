"""Commands that register images and audit them."""
