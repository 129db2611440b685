"""What all parts of the producer share: errors, devices, JSON files, provenance records and charts."""
