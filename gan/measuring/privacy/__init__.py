"""Measure what a trained generator reveals about its training faces, with membership inference and other tests.

`set_report` checks a finished set of faces for real people instead. Differentially private training is in `training.dp`.
docs/training-privacy.md explains what is guaranteed, what is only measured, and what neither covers.
"""
