"""The files that are shipped with units (``File=``): their archives, their records, and their layout on a machine."""
