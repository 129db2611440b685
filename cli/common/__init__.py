"""Code that several commands share: options, keys and passphrases, output, and signal handling."""
