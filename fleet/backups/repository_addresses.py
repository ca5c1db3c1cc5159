"""Names the kinds of repositories that Argosy cannot reach, and what to use instead.  Pure."""

from __future__ import annotations

import re


def about_missing_credentials(address: str) -> str:
    """Return what to use in place of a kind of repository whose credentials Argosy does not pass to restic."""
    kind, _, place = address.partition(":")
    if kind == "b2":
        return (
            f"Argosy reaches Backblaze B2 through its S3 endpoint: use s3:https://s3.REGION.backblazeb2.com/"
            f"{re.sub(':/?', '/', place, count=1)}, with the key's ID in the secret s3-access-key-id, and the "
            "application key in s3-secret-access-key"
        )
    if kind in ("azure", "gs", "swift"):
        return f"Argosy has no secrets for {kind}: addresses; use the provider's S3 endpoint, or an rclone: address"
    return ""
