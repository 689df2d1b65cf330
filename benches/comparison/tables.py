"""The results in Markdown. The best figure of a row is bold, whichever server has it."""

import statistics

from .measurement import Cell, Results
from .servers import Server


def markdown(rows: list[list[str]]) -> str:
    head, *body = (f"| {' | '.join(' '.join(cell.replace('|', '/').split()) for cell in row)} |" for row in rows)
    return "\n".join([head, "|---" * len(rows[0]) + "|", *body])


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.1f}"


def figures(cell: Cell, row: list[Cell]) -> str:
    if cell.failure:
        return cell.failure
    others = [other for other in row if not other.failure]
    rate = f"**{number(cell.rate)}**" if cell.rate == max(other.rate for other in others) else number(cell.rate)
    cpu = f"**{number(cell.cpu_us)}**" if cell.cpu_us == min(other.cpu_us for other in others) else number(cell.cpu_us)
    return f"{rate} ({cpu} us)"


def table(servers: list[Server], results: Results) -> str:
    rows = [
        ["", *(server.name for server in servers)],
        ["version", *(server.version for server in servers)],
        ["redundancy", *(server.redundancy for server in servers)],
        ["flushed before a PUT is answered", *(server.flushes for server in servers)],
    ]
    for job, cells in results.items():
        row = [cells[server.name] for server in servers]
        rows.append([f"{job.title}, {job.unit}", *(figures(cell, row) for cell in row)])
    return markdown(rows)


def losses(name: str, results: Results) -> str:
    """Names the jobs in which this server fails or another one is faster."""
    lost = [
        job.title
        for job, cells in results.items()
        if cells[name].failure or any(not other.failure and other.rate > cells[name].rate for other in cells.values())
    ]
    if not lost:
        return f"{name} has the highest rate in each of the {len(results)} jobs."
    return f"{name} is behind in {len(lost)} of {len(results)} jobs: {'; '.join(lost)}."


def ratio(pairs: list[tuple[float, float]]) -> str:
    # The kernel counts CPU time in ticks, so a very short run can have none.
    values = [new / old for new, old in pairs if old]
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})" if values else "too short"


def ratios(results: Results) -> str:
    """The first of two servers divided by the second: the median and the range of the pairs."""
    rows = [["", "rate", "server CPU for a request"]]
    for job, cells in results.items():
        if failures := [f"{name} {cell.failure}" for name, cell in cells.items() if cell.failure]:
            rows.append([job.title, "; ".join(failures), ""])
            continue
        pairs = list(zip(*(cell.samples for cell in cells.values()), strict=True))
        rates, cpu = [(new.rate, old.rate) for new, old in pairs], [(new.cpu_us, old.cpu_us) for new, old in pairs]
        rows.append([job.title, ratio(rates), ratio(cpu)])
    return markdown(rows)
