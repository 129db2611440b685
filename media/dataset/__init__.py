"""The files that make a folder of images a data set. `produce` and `fetch` write them, and `audit` checks them."""
