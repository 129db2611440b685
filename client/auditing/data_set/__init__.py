"""Audits batches and data sets, with their labels and other files. The module `auditor` lists the steps."""
