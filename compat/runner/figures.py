"""Formats measurements with the digits that a second run would keep."""


def rounded(value: float, digits: int = 2) -> str:
    """Formats a number with so many significant digits, and with commas between thousands."""
    scientific = f"{value:.{digits - 1}e}"
    exponent = int(scientific.partition("e")[2])
    return f"{float(scientific):,.{max(0, digits - 1 - exponent)}f}"


def rounded_near(value: float, target: float) -> str:
    """Formats a number with two significant digits, or with three if two would equal its target."""
    return rounded(value, 3 if rounded(value) == rounded(target) else 2)
