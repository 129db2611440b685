"""The node's HTTP API: JSON routes, server-sent events and Prometheus metrics.

`routes` lists every route, `handlers` parse the requests, and `views` build the JSON. The API reaches the
running node only through the `NodePort` interface.
"""
