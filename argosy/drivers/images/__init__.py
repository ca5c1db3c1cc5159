"""The port for container images: blobs on the disk, the endpoint that serves them to the engine, and pulls.

``pull.py`` brings the image of a container to this machine. An image that was pushed to the cluster has no
registry, so ``endpoint.py`` acts as one on loopback for a single pull, and passes on the blobs from a machine that
has them. ``layers.py`` stores such blobs under their digests, and verifies them. ``pulled.py`` lists the images
that Argosy has pulled, so that a cleanup never removes one that somebody else has loaded, built or pulled. Read
``port.py`` first.
"""
