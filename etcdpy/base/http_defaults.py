"""The default limits of the HTTP server, which the settings can change."""

#: Go's HTTP server limits the request line and headers to 1 MiB plus 4 KiB.
HEADER_BYTES_MAX = 1024 * 1024 + 4096
#: Go's HTTP server limits a form to this size.
BODY_BYTES_MAX = 10 * 1024 * 1024
#: Default timeouts for receiving a request's headers or body, and for sending a response.
REQUEST_TIMEOUT_MS = 60_000
SEND_TIMEOUT_MS = 600_000
