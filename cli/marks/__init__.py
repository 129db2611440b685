"""Commands that write and read marks in image files."""
