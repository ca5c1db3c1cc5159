"""The commands that back up, restore and rebuild applications and clusters."""
