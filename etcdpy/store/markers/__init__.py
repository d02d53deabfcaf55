"""Small files in which a member leaves a fact or a decision for its next start."""
