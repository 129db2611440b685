"""Keeps published sets complete: their images, file lists, attachments, labels and models.

The chain determines the hash of every such file, so a node can download it from any peer without trusting
that peer. A mirror stores the files as uploads. Any other node downloads only the uploads that it has lost.

`mirror` schedules the downloads, `attempt` runs one download, and `sources` talks to one peer. `set_writer`
and `unfinished` write the files. `serving` answers other nodes.
"""
