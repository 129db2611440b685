"""`facechain demo` runs a small network, registers synthetic faces on it and audits them."""
