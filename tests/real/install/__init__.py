"""What a new user does first: the Debian package, the demos and the commands of the manual."""
