"""Released constants that Argosy no longer uses.  Programs reach them through ``kernel/_alias_table.py``."""

CHECK_S = 0.01
RECORDS_MAX = 65_536
