"""v3's storage under real processes: power cuts, full and stalled disks, and damaged files.

kill -9 does not lose unsynced writes, so the members run on loop devices
(`tests/harness/loop_disk.py`), which can fill up, stall and lose power. That needs root; without
it, those tests are skipped. The long campaign needs up to 3 GB of disk space.
"""
