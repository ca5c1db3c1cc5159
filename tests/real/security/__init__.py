"""Authentication, authorization, secrets and hostile input on real hosts."""
