"""The client's side of images: building them, reading what ``docker save`` writes, and pushing them."""
