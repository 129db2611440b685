"""Reads folders, archives, S3 buckets and text tables, and writes files so that they survive a crash."""
