/**
 * The clock of the load generator. Worker threads share the process's monotonic clock, so all timestamps can use the
 * same origin.
 */

/** Returns a clock that counts nanoseconds since `originNs`. A double holds them exactly for any realistic run. */
export function clockFrom(originNs: bigint): () => number {
  return () => Number(process.hrtime.bigint() - originNs);
}
