"""What the commands share: command-line handling and the HTTP/1.1 and v2 clients."""
