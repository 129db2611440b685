"""Trains and evaluates the classifier of facial expressions, which `models.expression` runs."""
