"""v3's storage under real processes: power cuts, full and stalled disks, and damaged files."""
