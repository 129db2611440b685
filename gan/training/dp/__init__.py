"""Differentially private training, with its secret random numbers and its accounting of the privacy budget.

There are two methods: DP-SGD, and adapting a public generator to noisy statistics of the private faces.
"""
