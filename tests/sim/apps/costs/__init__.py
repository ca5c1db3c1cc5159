"""What applications cost a voter as a simulated cluster grows."""
