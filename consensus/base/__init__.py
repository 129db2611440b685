"""What the rules are built from: errors, encoding, hashes, signatures and Merkle trees."""
