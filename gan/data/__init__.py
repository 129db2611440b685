"""Read data sets of real faces from folders and zip archives into arrays, with the identity of each person."""
