"""Decides how machines update their system: releases, policy, waves and states."""
