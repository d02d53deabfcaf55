"""Recovery keeps all acknowledged data after a crash at any byte offset.

A crash may also lose a page. Other tests flip bytes and fill the disk.
"""
