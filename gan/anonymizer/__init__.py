"""Training of the networks with which `facechain anonymize` replaces faces; `media/anonymization` runs them."""
