"""The recipes of the networks that facechain ships, and the experiments of the paper.

Each has its own command. Training an ordinary generator and producing a batch need none of them, and an import
contract keeps it that way.
"""
