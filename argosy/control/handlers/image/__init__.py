"""Commands about container images, in the cluster and in registries.

A push (``image_pushes.py``) reserves room on some machines, passes the missing blobs on, has them copied, and
records the image with its tag. The host that the client talks to keeps no state. The record is written last, when
the machines have all blobs, so an interrupted push leaves no image, and what it has sent is removed again.
``image_listings.py`` lists and prunes images. Other files find the digests, platforms and declared volumes of the
images that a deployment names. Read ``image_pushes.py`` first.
"""
