"""The client's side of images: building them, reading them from the user's engine, and pushing them.

``project.py`` finds the images that unit files name. ``builds.py`` builds those of ``.build`` files in parallel,
and ``sending.py`` takes each finished image from the engine, by single layers if it can, and otherwise through
``docker save``. ``push.py`` sends only the blobs that no machine has, and waits until the cluster keeps its copies.
``project.py`` then pins each image by its digest, and warns of one whose digest cannot be found. The engine is
reached through the ``docker`` program, which knows the user's contexts and logins. Only the calling thread may use
the session. Read ``project.py`` first.
"""
