"""The rows on replicated storage."""
