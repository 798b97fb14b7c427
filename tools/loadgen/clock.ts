/**
 * The clock of the load generator. Worker threads share the process's monotonic clock, so all timestamps can use the
 * same origin.
 */

/** Nanoseconds since `originNs`; the differences that a run can have are exact in a double. */
export function clockFrom(originNs: bigint): () => number {
  return () => Number(process.hrtime.bigint() - originNs);
}
