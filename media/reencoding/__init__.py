"""Writing an image file again with other pixels, in its own format and with everything else that it holds."""
