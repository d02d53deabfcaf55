"""Every real member gets the same data, through the log, snapshots and changes of members."""
