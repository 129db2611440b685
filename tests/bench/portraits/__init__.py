"""The parts of `bench_portraits.py`."""
