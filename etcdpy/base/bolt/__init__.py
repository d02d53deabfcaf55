"""Read and write bbolt files, the format of etcd's database. `pages` defines the layout.

Source: spec/v3/snapshot-file.md section 1.
"""
