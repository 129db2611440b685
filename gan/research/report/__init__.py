"""Build the HTML report of a training run, which compares its results with the PPSA-GAN paper's tables and figures."""
