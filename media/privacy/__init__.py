"""What facechain knows about images, and the rules that keep private ones from being published.

`known_images` is the memory, and `rules` turns facts into refusals. The client's gate, `mark` and the producer each
collect the facts that they have, and apply the same rules.
"""
