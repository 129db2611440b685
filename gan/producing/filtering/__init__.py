"""The release filter, which rejects images that are too similar to a real face.

A GAN can memorise its training images. `build_release_filter` reads the real faces and calibrates a threshold on
held-out people. The filter then compares pixels (`release_filter`), dlib's embeddings (`face_recognition_filter`)
or those of the user's recogniser (`recognizer_filter`). Producing a batch and the privacy reports both use it.
"""
