"""The transfer of blobs between machines: the chunks of releases, and the data of volumes."""
