"""The explorer: the node's web pages for browsing the chain and checking images.

Pages are rendered on the server from the same views as the JSON API, and load nothing from other sites.
"""
