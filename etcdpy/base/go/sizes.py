"""Formats sizes as etcdctl does."""

_UNITS = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


def size_text(size: int) -> str:
    """Format a size in bytes, for example as `8.2 kB` or `20 kB`."""
    if size < 10:
        return f"{size} B"
    value = float(size)
    unit = 0
    while value >= 1000 and unit < len(_UNITS) - 1:
        value = value / 1000
        unit = unit + 1
    value = int(value * 10 + 0.5) / 10  # rounds halves up, unlike `round`
    decimals = 1 if value < 10 else 0
    return f"{value:.{decimals}f} {_UNITS[unit]}"
