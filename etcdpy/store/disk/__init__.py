"""File system access. All of it goes through `files.Files`, so that tests can inject faults."""
