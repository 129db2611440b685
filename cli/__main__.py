"""Entry point for `python -m facechain.cli`, which works even if the `facechain` script is not on PATH."""

from .main import main

if __name__ == "__main__":
    main()
