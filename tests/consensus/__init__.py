"""One golden-file test per rule, and one test per guarantee of the Raft paper."""
