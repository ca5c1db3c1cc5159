"""The rows on machines that stall, lose their power or are disturbed otherwise."""
