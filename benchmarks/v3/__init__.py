"""The parts that measure the v3 API, and the clients that they load a server with."""
