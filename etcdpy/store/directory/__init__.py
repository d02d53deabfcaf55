"""The data directory as a whole: its names, lock, format version and identity.

The main object is `datadir.DataDir`. `layout` and `names` list what a directory contains, and
`format_file` and `descriptions` read its format. `checks`, `etcd_files` and `volume` reject a
directory that must not be used, and `marks` records whether its store is complete. `reserve` sets
disk space aside.
"""
