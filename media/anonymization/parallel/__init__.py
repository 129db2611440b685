"""Anonymises many photographs at once, in worker processes on this machine or on a Ray cluster.

Workers only compute. The main process reads each photograph, signs its result and saves it, so a worker needs
no file, no credential and no signing key.
"""
