"""Formats sizes as etcdctl does."""


def size_text(size: int) -> str:
    """Format a size in bytes, for example as `8.2 kB` or `20 kB`."""
    if size < 10:
        return f"{size} B"
    value = float(size)
    unit = 0
    while value >= 1000 and unit < 6:
        value = value / 1000
        unit = unit + 1
    value = int(value * 10 + 0.5) / 10
    return f"{value:.{1 if value < 10 else 0}f} {('B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB')[unit]}"
