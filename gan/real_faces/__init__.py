"""Prepares real faces for training and for the release filter.

This folder reads data sets from folders and zip archives into arrays, with the identity of each person. `cropping`
makes such a data set from ordinary photographs.
"""
