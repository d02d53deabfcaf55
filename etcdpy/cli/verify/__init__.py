"""`etcdpy verify`: checks a data directory, a snapshot file or a continuous backup.

`command` chooses the check, which adds what it finds to a `report.Report` and continues after a
damaged file. Checksums come first, and the content is then loaded by the code that a start or a
restore uses. Nothing here may change the source.
"""
