"""Data and members of earlier releases, beside those of this one."""
