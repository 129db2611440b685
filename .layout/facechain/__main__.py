"""Entry point for `python -m facechain`, which works even if the `facechain` script is not on PATH."""

from .cli.main import main

if __name__ == "__main__":
    main()
