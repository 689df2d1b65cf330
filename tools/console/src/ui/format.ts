/** Sizes, numbers, times and durations as people read them. */

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/** `1.5 GiB`, with three digits at most. */
export function formatBytes(bytes: number): string {
  let unit = 0;
  let value = bytes;
  while (Math.abs(value) >= 999.5 && unit < UNITS.length - 1) {
    value /= 1024;
    unit += 1;
  }
  const digits = unit === 0 || value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2;
  return `${Number(value.toFixed(digits))} ${UNITS[unit]}`;
}

/**
 * The number of bytes of `10 GiB`, `500M` or `4,096`; undefined for an empty text, and `NaN` if it is not a size. As for
 * `bucketsctl`, `GB` is a decimal unit, and `GiB` and `G` are binary units.
 */
export function parseBytes(text: string): number | undefined {
  if (!text.trim()) return undefined;
  const found = text.trim().match(/^((?:\d+|[1-9]\d{0,2}(?:,\d{3})+)(?:\.\d+)?)\s*([KMGTPE]?)(i?B)?$/i);
  if (!found) return Number.NaN;
  const power = "KMGTPE".indexOf((found[2] ?? "").toUpperCase() || "-") + 1;
  const number = Number((found[1] ?? "").replaceAll(",", ""));
  const base = found[3]?.toUpperCase() === "B" ? 1000 : 1024;
  return power === 0 && !Number.isInteger(number) ? Number.NaN : Math.round(number * base ** power);
}

/** A size for a field, which `parseBytes` reads back as the same number: `1.5 GiB`, `250 GB`, `1,234,567 B`. */
export function formatExactBytes(bytes: number): string {
  const decimal = [4, 3, 2, 1].map(power => `${Math.round(bytes / 1000 ** power)} ${" kMGT"[power]}B`);
  return [formatBytes(bytes), ...decimal].find(text => parseBytes(text) === bytes) ?? `${formatCount(bytes)} B`;
}

/** The number of `4096` or `4,096`; undefined for an empty text, and `NaN` if the text is not a whole number. */
export function parseCount(text: string): number | undefined {
  if (!text.trim()) return undefined;
  return /^(\d+|[1-9]\d{0,2}(,\d{3})+)$/.test(text.trim()) ? Number(text.replaceAll(",", "")) : Number.NaN;
}

const numbers = new Intl.NumberFormat("en");

export function formatCount(count: number): string {
  return numbers.format(count);
}

/** `1 disk`, `3 disks` */
export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : nouns}`;
}

/** The admin API writes sentences without a capital letter. */
export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** As `bucketsctl` writes durations: `59 s`, `1 min 1 s`, `1 h 1 min`, `1 d 1 h`. */
export function formatDuration(seconds: number): string {
  const whole = Math.round(seconds);
  const [days, hours, minutes] = [
    Math.floor(whole / 86400),
    Math.floor(whole / 3600) % 24,
    Math.floor(whole / 60) % 60,
  ];
  if (days) return `${days} d ${hours} h`;
  if (hours) return `${hours} h ${minutes} min`;
  if (minutes) return `${minutes} min ${whole % 60} s`;
  return `${whole} s`;
}

export function formatMicros(micros: number): string {
  if (micros < 1000) return `${Math.round(micros)} µs`;
  if (micros < 1_000_000) return `${Number((micros / 1000).toPrecision(3))} ms`;
  return `${Number((micros / 1_000_000).toPrecision(3))} s`;
}

const dates = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
const relative = new Intl.RelativeTimeFormat("en", { numeric: "auto" });

export function formatDate(date: Date): string {
  return Number.isNaN(date.getTime()) ? "unknown" : dates.format(date);
}

const moments = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** With seconds. */
export function formatMoment(date: Date): string {
  return Number.isNaN(date.getTime()) ? "unknown" : moments.format(date);
}

const clockTimes = new Intl.DateTimeFormat(undefined, {
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  fractionalSecondDigits: 3,
  hourCycle: "h23",
});

/** `16:05:59.123` */
export function formatClockTime(date: Date): string {
  return clockTimes.format(date);
}

const STEPS: [seconds: number, unit: Intl.RelativeTimeFormatUnit][] = [
  [31_557_600, "year"],
  [2_629_800, "month"],
  [86_400, "day"],
  [3600, "hour"],
  [60, "minute"],
];

/** `3 days ago` */
export function formatAge(date: Date, now = Date.now()): string {
  const seconds = (date.getTime() - now) / 1000;
  const step = STEPS.find(([length]) => Math.abs(seconds) >= length);
  return step ? relative.format(Math.trunc(seconds / step[0]), step[1]) : "just now";
}

/** The file name of a key, or the last folder of a prefix. */
export function baseName(key: string): string {
  return key.replace(/\/$/, "").split("/").at(-1) || key;
}

/** The form in which searches compare texts, whatever their case and Unicode form: macOS writes `é` as two characters. */
export function fold(text: string): string {
  return text.toLowerCase().normalize();
}
