/** Checks the history of the idempotent scenario: when work has been repeated, and what the deliveries returned. */
import { Checklist } from '../checklist.ts';

/** A line of a worker's journal. The fencing token identifies an attempt at an ID, and is also its result. */
export interface WorkEvent {
  readonly id: string;
  readonly token: string;
  /** `first` and `retry` start an attempt. `succeeded` and `failed` end its call. */
  readonly type: 'first' | 'retry' | 'threw' | 'lost' | 'succeeded' | 'failed';
}

export interface History {
  readonly events: readonly WorkEvent[];
  /** For each ID, the results of its deliveries. A result is null for KV_NO_RESULT. */
  readonly results: ReadonlyMap<string, readonly (string | null)[]>;
}

const CHECKS = [
  'a repeat follows a throw',
  'a repeat follows a kill',
  'a repeat follows a lost lock',
  'a repeat has isRetry',
  'a delivery gets the recorded result',
] as const;
type Check = (typeof CHECKS)[number];

/** Returns the reason for which an attempt may be repeated, or null if there is none. */
function excuseOf(types: ReadonlySet<WorkEvent['type']>): Check | null {
  if (types.has('succeeded')) return null;
  if (types.has('threw')) return 'a repeat follows a throw';
  // Every call has ended before the check, unless its process was killed.
  if (!types.has('failed')) return 'a repeat follows a kill';
  return types.has('lost') ? 'a repeat follows a lost lock' : null;
}

export function judge({ events, results }: History): Checklist<Check> {
  const list = new Checklist(CHECKS);
  const eventsById = Map.groupBy(events, ({ id }) => id);
  for (const [id, delivered] of results) {
    const attempts = [...Map.groupBy(eventsById.get(id) ?? [], ({ token }) => token)]
      .map(([token, own]) => ({ token, types: new Set(own.map(({ type }) => type)) }))
      .filter(({ types }) => types.has('first') || types.has('retry'))
      .sort((a, b) => Number(BigInt(a.token) - BigInt(b.token)));
    for (const [index, { token, types }] of attempts.slice(0, -1).entries()) {
      const excuse = excuseOf(types);
      if (excuse === null) list.fail(`${id}: the attempt ${token} was repeated after ${[...types].join(', ')}`);
      else list.check(excuse, null);
      const isTold = attempts[index + 1]?.types.has('retry');
      list.check('a repeat has isRetry', isTold ? null : `${id}: the attempt after ${token} lacks isRetry`);
    }
    const last = attempts.at(-1);
    if (last === undefined || last.types.has('threw')) {
      list.fail(`${id}: no attempt has returned`);
      continue;
    }
    // A result is lost if its holder is killed or loses its lock while it waits for the quota.
    const isLost = delivered[0] === null && excuseOf(last.types) !== null;
    list.count(isLost ? 'IDs that are done without a result' : 'IDs with a result');
    for (const result of delivered) {
      const problem = `${id}: a delivery returned ${result}, but the last attempt was ${last.token}`;
      list.check('a delivery gets the recorded result', result === (isLost ? null : last.token) ? null : problem);
    }
  }
  return list;
}
