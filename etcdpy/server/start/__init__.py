"""A member's start. `dials.judge_dial` says whether another member's dial stops a new store."""
