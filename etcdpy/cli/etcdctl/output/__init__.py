"""Terminal and stdout handling: the `--write-out` formats, escaping, progress and prompts."""
