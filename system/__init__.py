"""Operating system calls, files and worker processes, for all other packages. Nothing here is about images.

The modules of this folder hold everything that depends on the operating system, or on how facechain was installed.
The rest of the code uses only calls that work alike on Linux, macOS and Windows, and comes here for the others.
Each function either works on all three systems, or raises `UnsupportedSystemError`.

`data_dir` names the files that the node, the client and the producer keep. `files` builds on them to read and write folders, archives and S3 buckets, and `workers` to run other processes.
"""
