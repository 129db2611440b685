"""A classifier for seven facial expressions, with the readers of its inputs. `research.expression` trains it.

It needs the `producer` extra.
"""
