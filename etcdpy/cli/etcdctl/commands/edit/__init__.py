"""Extensions for editing and copying keys: `edit`, `export`, `import` and `restore`."""
