"""The port for images: blobs on the disk, the endpoint from which the engine pulls them, and what it has pulled."""
