"""What all commands have in common for a person who types them: familiar names, durations and the help."""
