"""Keeps published sets whole: their images, file lists, attachments, labels and models.

The chain fixes the hash of every such file, so any peer will do as a source, and none needs trust. A mirror stores them
as uploads. Any other node only gets back the uploads that it has lost.

`catalogue` finds the sets on the chain, and `contents` compares one with the disk. `mirror` schedules the downloads,
`attempt` carries one out, `sources` talks to one peer, and `set_writer` and `unfinished` write the files. `serving` answers other nodes, and `holdings` counts the
sets for `node status`.
"""
