"""Files and archives: their names, and the containers in which images are stored."""
