"""What an application exposes to visitors, and how that is carried into the unit files of another time."""
