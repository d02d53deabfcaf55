"""Continuous backup: its stored format, the places that hold it, and the member's shipper.

A `target` stores immutable objects by name. `envelope` checks, compresses and encrypts them,
`objects` defines their names and contents, and `catalog` derives from the names what can be
restored and what has expired. `etcdpy.server.restore.continuous` reads a backup.
"""
