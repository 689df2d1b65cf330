"""The rates as an SVG image: a panel for each job, with a bar for each server. Each panel has its own scale, which begins at zero."""

from html import escape

from .results import Row
from .tables import number

# They differ for people with colour blindness, too.
COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7"]
COLUMNS = 2
# In pixels.
MARGIN = 20
LINE = 20
PANEL_WIDTH = 560
NAME_WIDTH = 80
BAR_WIDTH_MAX = 380


def text(x: float, y: float, words: str, weight: str = "normal") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" font-weight="{weight}">{escape(words)}</text>'


def bar(x: float, y: float, width: float, colour: str) -> str:
    """Beside a text with the baseline `y`."""
    return f'<rect x="{x:.0f}" y="{y - 12:.0f}" width="{width:.1f}" height="14" fill="{colour}"/>'


def panel(row: Row, colours: dict[str, str]) -> list[str]:
    shapes = [text(0, 0, f"{row.title}, {row.unit}", "bold")]
    rates = row.medians("rate")
    scale = BAR_WIDTH_MAX / max((sample.rate for name in rates for sample in row.cells[name].samples), default=1)
    for index, (name, cell) in enumerate(row.cells.items()):
        y = (index + 1) * LINE
        shapes.append(text(0, y, name))
        if name not in rates:
            shapes.append(text(NAME_WIDTH, y, "requests failed" if cell.failure else "not measured"))
            continue
        ends = [NAME_WIDTH + sample.rate * scale for sample in cell.samples]
        shapes.append(bar(NAME_WIDTH, y, rates[name] * scale, colours[name]))
        shapes.append(f'<path d="M{min(ends):.1f} {y - 5}H{max(ends):.1f}" stroke="#222" stroke-width="1.5"/>')
        shapes.append(text(max(ends) + 6, y, number(rates[name])))
    return shapes


def chart(servers: dict[str, list[str]], rows: list[Row], caption: str) -> str:
    shapes = []
    y = MARGIN + 12
    colours = dict(zip(servers, COLOURS, strict=False))
    for name, (version, redundancy, flushes) in servers.items():
        facts = f"{name} {version}: {redundancy}. Flushed before a PUT is answered: {flushes}."
        shapes += [bar(MARGIN, y, 14, colours[name]), text(MARGIN + 22, y, facts)]
        y += LINE
    panel_height = (len(servers) + 2) * LINE
    for index, row in enumerate(rows):
        line, column = divmod(index, COLUMNS)
        left, top = MARGIN + column * PANEL_WIDTH, y + LINE + line * panel_height
        shapes += [f'<g transform="translate({left} {top})">', *panel(row, colours), "</g>"]
    y += LINE + -(-len(rows) // COLUMNS) * panel_height
    shapes += [text(MARGIN, y, "Longer is better. Bars are medians; lines span the rounds."), text(MARGIN, y + LINE, caption)]
    width, height = COLUMNS * PANEL_WIDTH + 2 * MARGIN, y + LINE + MARGIN
    size = f'width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#222">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *shapes, "</svg>\n"])
