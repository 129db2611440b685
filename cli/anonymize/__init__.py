"""Commands that anonymise photographs of real people."""
