"""Sends notifications with apprise, in a short-lived process for each message."""
