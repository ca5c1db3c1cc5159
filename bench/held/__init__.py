"""One voter that holds a large fleet, from generated records. No container of that fleet is run or simulated."""
