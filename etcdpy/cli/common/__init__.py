"""What the commands share: command-line handling and an HTTP/1.1 client."""
