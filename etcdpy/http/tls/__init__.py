"""TLS contexts and certificate verification.

`building` creates OpenSSL contexts from the configured files, and `contexts` reloads them when the
files change. `certificates` and `ciphers` hold rules on plain values, and `self_signed` generates
certificates for `--auto-tls`. A connection that verifies its peer is `checked` by a `verifier`, and
`chains` validates the peer's certificates by Go's rules; `engine` and `session` do the same with
pyOpenSSL where `libssl` cannot be used. `transport` encrypts accepted connections. This package
knows nothing of HTTP or of flags; `server.bootstrap.tls_setup` connects them.
"""
