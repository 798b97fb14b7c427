/** Parses and prints durations and sizes with unit suffixes, as used in command-line options. */

const UNIT_MS: Readonly<Record<string, number>> = { '': 1, ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const UNIT_BYTES: Readonly<Record<string, number>> = { '': 1, K: 2 ** 10, M: 2 ** 20, G: 2 ** 30 };

/** Parses a duration such as `250`, `250ms`, `1.5s`, `1h` or `7d` into milliseconds. Returns null if it is invalid. */
export function parseDurationMs(text: string): number | null {
  return parseQuantity(text, /^(\d+(?:\.\d+)?)(|ms|s|m|h|d)$/, UNIT_MS);
}

/** Parses a size such as `1048576`, `1024K`, `1M`, `1.5G` or `2MiB` into bytes. Returns null if it is invalid. */
export function parseByteSize(text: string): number | null {
  return parseQuantity(text.toUpperCase(), /^(\d+(?:\.\d+)?)(|K|M|G)(?:(?<=[KMG])IB?)?$/, UNIT_BYTES);
}

/** Returns a size in MiB with at most two decimals, such as `1.5 MiB`. */
export function mebibytesText(bytes: number): string {
  return `${Number((bytes / 2 ** 20).toFixed(2))} MiB`;
}

function parseQuantity(text: string, form: RegExp, units: Readonly<Record<string, number>>): number | null {
  const match = form.exec(text);
  if (match === null) return null;
  const size = Math.round(Number(match[1]) * (units[match[2] as string] as number));
  return Number.isSafeInteger(size) ? size : null;
}
