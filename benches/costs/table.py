"""The rows as a Markdown table, and the counts of the rows that Buckets wins and loses."""

import dataclasses

from comparison.tables import markdown

from .run import Row

SERVERS = ["Buckets", "MinIO"]
HEAD = ["feature", "n", "Buckets", "MinIO", "ratio", "growth, Buckets", "growth, MinIO", "bytes written, Buckets", "MinIO"]


def duration(micros: float) -> str:
    if micros >= 10_000:
        return f"{micros / 1000:,.0f} ms"
    return f"{micros:,.0f} us" if micros >= 10 else f"{micros:.1f} us"


def quotient(above: Row | None, below: Row | None) -> float | None:
    return above.cpu_us / below.cpu_us if above and below and above is not below and below.cpu_us else None


@dataclasses.dataclass(frozen=True)
class Feature:
    """The rows of one label, in the order of `SERVERS`, at the smallest and the largest size that was measured."""

    smallest: list[Row | None]
    largest: list[Row | None]

    @staticmethod
    def from_rows(rows: list[Row]) -> Feature:
        """A later row replaces an earlier row of the same server and size."""
        found = {(row.server, row.size): row for row in rows}
        sizes = sorted(row.size for row in rows)
        return Feature([found.get((name, sizes[0])) for name in SERVERS], [found.get((name, sizes[-1])) for name in SERVERS])

    @property
    def ratio(self) -> float | None:
        return quotient(*self.largest)

    def cells(self) -> list[str]:
        first = next(row for row in self.largest if row)
        quotients = [self.ratio, *map(quotient, self.largest, self.smallest, strict=True)]
        return [
            first.label,
            str(first.n),
            *(duration(row.cpu_us) if row else "" for row in self.largest),
            *("" if value is None else f"{value:.2f}" for value in quotients),
            *(str(row.written_bytes) if row and row.written_bytes is not None else "" for row in self.largest),
        ]


def features(rows: list[Row]) -> list[Feature]:
    return [Feature.from_rows([row for row in rows if row.label == label]) for label in dict.fromkeys(row.label for row in rows)]


def table(rows: list[Row]) -> str:
    return markdown([HEAD, *(feature.cells() for feature in features(rows))])


def counts(rows: list[Row]) -> str:
    ratios = [feature.ratio for feature in features(rows) if feature.ratio is not None]
    twice_as_cheap = sum(ratio <= 0.5 for ratio in ratios)
    dearer = sum(ratio > 1 for ratio in ratios)
    return f"Of {len(ratios)} rows with a peer, Buckets is twice as cheap in {twice_as_cheap}, and dearer in {dearer}."
