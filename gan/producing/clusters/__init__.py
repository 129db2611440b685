"""Cluster generated faces with k-means in a PCA space, measure the clusters' quality, and write them to files."""
