"""`etcdctl top`: shows the activity report of a cluster.

`source` fetches the report, `view` turns it into lines with the help of `table`, and `live` shows
them on a `screen`. The server is not trusted: all of its text passes through `table.safe_text`.
"""
