"""Compare faces with the user's own face recogniser, without PyTorch. facechain ships no recogniser.

`main_face` finds the face of an image, and `onnx_recognizer` turns it into a vector, its embedding. `similarity`
compares many embeddings in little memory. `real_people` has the embeddings of a real data set, and decides whether
another face shows one of its people. The release filter and `facechain privacy-report` both use that decision.

Embeddings of real faces stay in memory. Nothing in this package writes a file.
"""
