"""Quality metrics for generated faces, each with a confidence interval and the settings needed to reproduce it."""
