"""The blobs on a disk, and the endpoint for engines."""
