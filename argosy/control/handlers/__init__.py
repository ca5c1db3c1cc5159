"""The handlers of commands, in a folder for each subject."""
