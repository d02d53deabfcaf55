"""The files in deploy/: linted, and run as plain processes."""
