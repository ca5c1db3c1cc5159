"""What everyday commands cost a user, beside Docker Compose and the previous release."""
