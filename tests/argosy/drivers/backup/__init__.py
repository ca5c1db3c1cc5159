"""The program of a backup."""
