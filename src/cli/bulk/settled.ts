/** Helpers for concurrent work that must finish completely before a failure is reported. */

/**
 * Like `Promise.all`, but waits until every promise has settled, even after one has rejected.
 * @throws the reason of the first rejected promise, in the order of `promises`
 */
export async function settleAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  return (await Promise.allSettled(promises)).map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
}
