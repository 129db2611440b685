"""The parts of `bench_anonymize.py`: one module for each data set, and the judges that they share."""
