"""Differentially private training: DP-SGD, private adaptation, their secret randomness and the privacy accounting."""
