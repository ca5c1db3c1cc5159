"""A team's daily deployments of Django with PostgreSQL, as its visitors notice them."""
