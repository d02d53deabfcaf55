"""Every metric as one row: its name, its help, and how it is read."""
