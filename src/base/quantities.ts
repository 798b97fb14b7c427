/** Parses and prints durations and sizes with unit suffixes, for options, messages and reports. */

const UNIT_MS: Readonly<Record<string, number>> = { '': 1, ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const UNIT_BYTES: Readonly<Record<string, number>> = { '': 1, K: 2 ** 10, M: 2 ** 20, G: 2 ** 30 };
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

/** Parses a duration such as `250`, `250ms`, `1.5s`, `1h` or `7d` into milliseconds. Returns null if it is invalid. */
export function parseDurationMs(text: string): number | null {
  return parseQuantity(text, /^(\d+(?:\.\d+)?)(|ms|s|m|h|d)$/, UNIT_MS);
}

/** Parses a size such as `1048576`, `1024K`, `1M`, `1.5G` or `2MiB` into bytes. Returns null if it is invalid. */
export function parseByteSize(text: string): number | null {
  return parseQuantity(text.toUpperCase(), /^(\d+(?:\.\d+)?)(|K|M|G)(?:(?<=[KMG])IB?)?$/, UNIT_BYTES);
}

/**
 * Formats a byte count with the largest binary unit that fits, for example 794640 as `776.0 KiB`.
 * @param format formats the number before the unit. By default, every unit but `B` has one decimal.
 */
export function bytesText(bytes: number, format?: (size: number) => string): string {
  let unit = 0;
  while (bytes >= 1024 ** (unit + 1) && unit < BYTE_UNITS.length - 1) unit += 1;
  const size = bytes / 1024 ** unit;
  return `${format?.(size) ?? (unit === 0 ? size : size.toFixed(1))} ${BYTE_UNITS[unit]}`;
}

/** Formats a limit or a quota for a message, in MiB with at most two decimals, such as `1.5 MiB`. */
export function mebibytesText(bytes: number): string {
  return `${Number((bytes / 2 ** 20).toFixed(2))} MiB`;
}

function parseQuantity(text: string, form: RegExp, units: Readonly<Record<string, number>>): number | null {
  const match = form.exec(text);
  if (match === null) return null;
  const size = Math.round(Number(match[1]) * (units[match[2] as string] as number));
  return Number.isSafeInteger(size) ? size : null;
}
