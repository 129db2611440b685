"""Formats the results of commands, such as audits, detections and receipts, as text and as JSON."""
