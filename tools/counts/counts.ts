/** The counts of the work that operations cause, and their comparison with the recorded counts. */

export const KINDS = ['calls', 'allocations', 'frames', 'writes'] as const;
export type Counts = Record<(typeof KINDS)[number], number>;
/** The average counts for one operation, by a name such as `put, 64 loops, nodes`. */
export type Report = Record<string, Counts>;

export function zeroCounts(): Counts {
  return { calls: 0, allocations: 0, frames: 0, writes: 0 };
}

/** Describes each count that is above its recorded value. A count that is not recorded must be 0. */
export function findRises(measured: Report, recorded: Report): string[] {
  return Object.entries(measured).flatMap(([name, counts]) => {
    const limits = { ...zeroCounts(), ...recorded[name] };
    const risen = KINDS.filter((kind) => counts[kind] > limits[kind]);
    return risen.map((kind) => `${name}: ${kind} rose from ${limits[kind]} to ${counts[kind]}`);
  });
}

/** Describes each recorded count whose workload or counter has stopped working, so that it could never rise. */
export function findUnmeasured(measured: Report, recorded: Report): string[] {
  return Object.entries(recorded).flatMap(([name, limits]) => {
    const missing = KINDS.filter((kind) => limits[kind] > 0 && !measured[name]?.[kind]);
    return missing.map((kind) => `${name}: no ${kind} were counted, expected about ${limits[kind]}`);
  });
}
