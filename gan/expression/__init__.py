"""A classifier for seven facial expressions, with its data loading, training and evaluation.

It needs the `producer` extra. Accuracy is computed only for labelled faces. For unlabelled faces, such as
generated ones, only the distribution of the predictions is reported.
"""
