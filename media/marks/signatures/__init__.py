"""The parts of signing a C2PA manifest: signing commands, time stamps, certificate files and the final signature."""
