"""The recovery guide, followed on clusters that run an application."""
