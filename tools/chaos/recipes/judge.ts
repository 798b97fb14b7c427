/**
 * Checks the event logs of the clients that use semaphores, elections, barriers, latches and channels. Pausing a client
 * process cannot cause a false alarm, because its log can only understate how long it held a permit and overstate how
 * long it waited.
 */
import { Checklist } from '../checklist.ts';
import type { JournalNote } from '../locks/journal.ts';
import { BARRIER_COUNT, ELECTION, LATCH_COUNT, LIMITS, type Line } from './events.ts';

const CHECKS = [
  'permits within the limit',
  'one leader at a time',
  'one holder per slot, with increasing tokens',
  'fenced writes in token order',
  'leaders observed in order',
  'barrier not passed early',
  'latch not opened early',
  'messages in order, once and without loss',
  'progress after healing',
  'nothing leaked at the end',
] as const;
type Checks = Checklist<(typeof CHECKS)[number]>;

export interface History {
  /**
   * The events that all client processes logged. The events of each process are in the order in which it wrote them.
   */
  readonly lines: readonly Line[];
  /** For each killed process, a timestamp by which it had certainly exited. */
  readonly killedNs: ReadonlyMap<string, number>;
  /** The time at which the last fault had ended. */
  readonly healedNs: number;
  /** The processes that ran without interruption from `healedNs` until the end. */
  readonly survivors: readonly string[];
}

interface Interval {
  readonly fromNs: number;
  readonly untilNs: number;
}

interface Hold extends Interval {
  readonly p: string;
  readonly name: string;
  readonly token: bigint;
  readonly slots: readonly number[];
}

export function judgeRecipes(history: History): Checks {
  const checks: Checks = new Checklist(CHECKS);
  const { lines, survivors } = history;
  const holds = Map.groupBy(holdsIn(lines), ({ name }) => name);
  for (const [name, limit] of Object.entries(LIMITS)) checkHolds(checks, limit, holds.get(name) ?? []);
  checkFencedWrites(checks, lines);
  checkObservers(checks, lines);
  checkBarrier(checks, history);
  checkLatches(checks, lines);
  checkMessages(checks, lines);
  for (const problem of progressOf(history)) checks.check('progress after healing', problem);
  const drained = new Set(select(lines, 'drained').map(({ p, name }) => `${p} ${name}`));
  for (const p of survivors) {
    for (const name of Object.keys(LIMITS)) {
      const problem = drained.has(`${p} ${name}`) ? null : `${p} could not acquire all of ${name} at the end`;
      checks.check('nothing leaked at the end', problem);
    }
  }
  for (const note of select(lines, 'note')) checkNote(checks, note);
  return checks;
}

/**
 * Checks that after the last fault, each client could still use each coordination primitive (semaphore, election and so
 * on). Returns one entry per check: the problem, or null if the check passed.
 */
export function progressOf({ lines, healedNs, survivors }: Omit<History, 'killedNs'>): (string | null)[] {
  const holds = holdsIn(lines).filter(({ fromNs }) => fromNs > healedNs);
  const newLeaders = new Set(holds.filter(({ name }) => name === ELECTION).map(({ token }) => `${token}`));
  const recent = lines.filter((line) => line.t !== 'note' && line.ns > healedNs);
  const achievements: Record<string, readonly { readonly p: string }[]> = {
    ...Object.fromEntries(
      Object.keys(LIMITS).map((name) => [`acquired ${name}`, holds.filter((hold) => hold.name === name)]),
    ),
    'observed a new leader': select(recent, 'observed').filter(({ token }) => newLeaders.has(token)),
    'passed the barrier': select(recent, 'left').filter(({ passed }) => passed),
    'waited for a latch': select(recent, 'opened').filter(({ by }) => by === 'wait'),
    'published a message': select(recent, 'published'),
    'received a message': select(recent, 'received'),
  };
  return Object.entries(achievements).flatMap(([what, events]) =>
    survivors.map((p) => (events.some((event) => event.p === p) ? null : `${p} has not ${what} since the last fault`)),
  );
}

function select<T extends Line['t']>(lines: readonly Line[], ...types: T[]): (Line & { t: T })[] {
  return lines.filter((line): line is Line & { t: T } => types.includes(line.t as T));
}

/**
 * Returns the time intervals in which clients held a semaphore permit or the leadership, sorted by start. A holder logs
 * `held` events repeatedly, and its interval runs from the first of these events to the last.
 */
function holdsIn(lines: readonly Line[]): Hold[] {
  const holds = new Map<string, Hold>();
  for (const { p, hold, name, token, slots, ns } of select(lines, 'held')) {
    const fromNs = holds.get(`${p}/${hold}`)?.fromNs ?? ns;
    holds.set(`${p}/${hold}`, { p, name, token: BigInt(token), slots, fromNs, untilNs: ns });
  }
  return [...holds.values()].sort((a, b) => a.fromNs - b.fromNs);
}

function timeText(ns: number): string {
  return `${(ns / 1e9).toFixed(4)} s`;
}

function holdText({ p, token, slots, fromNs, untilNs }: Hold): string {
  return `${p} (slots ${slots}, token ${token}, ${timeText(fromNs)} to ${timeText(untilNs)})`;
}

function checkHolds(checks: Checks, limit: number, holds: readonly Hold[]): void {
  const lastBySlot = new Map<number, Hold>();
  let active: Hold[] = [];
  for (const hold of holds) {
    const { name, fromNs, token } = hold;
    active = [...active.filter(({ untilNs }) => untilNs >= fromNs), hold];
    const count = active.reduce((sum, { slots }) => sum + slots.length, 0);
    checks.check(
      name === ELECTION ? 'one leader at a time' : 'permits within the limit',
      count <= limit ? null : `${name} was held ${count} times, at most ${limit} allowed: ${active.map(holdText)}`,
    );
    for (const slot of hold.slots) {
      const last = lastBySlot.get(slot);
      lastBySlot.set(slot, hold);
      if (!(slot >= 0 && slot < limit)) checks.fail(`${name} has no slot ${slot}: ${holdText(hold)}`);
      if (last === undefined) continue;
      const isValid = last.untilNs < fromNs && last.token < token;
      const problem = isValid ? null : `slot ${slot} of ${name} went from ${holdText(last)} to ${holdText(hold)}`;
      checks.check('one holder per slot, with increasing tokens', problem);
    }
  }
}

/** Yields each item together with its predecessor in the same group. */
function* pairsIn<T>(items: readonly T[], groupOf: (item: T) => string): Generator<[last: T, next: T]> {
  const lastByGroup = new Map<string, T>();
  for (const item of items) {
    const last = lastByGroup.get(groupOf(item));
    if (last !== undefined) yield [last, item];
    lastByGroup.set(groupOf(item), item);
  }
}

/**
 * Checks that writes were accepted in the order of their fencing tokens. Each write increments a counter, which reveals
 * the order of the writes without a clock.
 */
function checkFencedWrites(checks: Checks, lines: readonly Line[]): void {
  const writes = select(lines, 'fenced').sort((a, b) => a.count - b.count);
  for (const [last, { name, slot, count, token }] of pairsIn(writes, (write) => `${write.name} ${write.slot}`)) {
    const isValid = last.count < count && BigInt(last.token) < BigInt(token);
    const order = `write ${last.count} with token ${last.token}, then write ${count} with token ${token}`;
    checks.check('fenced writes in token order', isValid ? null : `slot ${slot} of ${name} accepted ${order}`);
  }
}

function checkObservers(checks: Checks, lines: readonly Line[]): void {
  for (const [last, { p, token }] of pairsIn(select(lines, 'observed'), (line) => line.p)) {
    const isValid = BigInt(last.token) <= BigInt(token);
    checks.check('leaders observed in order', isValid ? null : `${p} observed leader ${token} after ${last.token}`);
  }
}

/**
 * Checks that a client passed the barrier only if, at some moment while it waited, the required number of clients were
 * waiting at the barrier.
 */
function checkBarrier(checks: Checks, { lines, killedNs }: History): void {
  const ends = new Map(select(lines, 'left').map((left) => [`${left.p}/${left.wait}`, left]));
  const waits = select(lines, 'arrived').map(({ p, wait, ns }) => {
    const end = ends.get(`${p}/${wait}`);
    return { p, fromNs: ns, untilNs: end?.ns ?? killedNs.get(p) ?? Number.POSITIVE_INFINITY, passed: end?.passed };
  });
  const completeAtNs: number[] = [];
  let waiting: Interval[] = [];
  for (const wait of waits.sort((a, b) => a.fromNs - b.fromNs)) {
    waiting = [...waiting.filter(({ untilNs }) => untilNs >= wait.fromNs), wait];
    if (waiting.length >= BARRIER_COUNT) completeAtNs.push(wait.fromNs);
  }
  let next = 0;
  for (const { p, fromNs, untilNs } of waits.filter(({ passed }) => passed)) {
    while ((completeAtNs[next] ?? fromNs) < fromNs) next += 1;
    const isValid = (completeAtNs[next] ?? Number.POSITIVE_INFINITY) <= untilNs;
    const problem = `${p} passed the barrier at ${timeText(untilNs)} with fewer than ${BARRIER_COUNT} participants`;
    checks.check('barrier not passed early', isValid ? null : problem);
  }
}

function checkLatches(checks: Checks, lines: readonly Line[]): void {
  const countDowns = Map.groupBy(select(lines, 'counting'), ({ latch }) => latch);
  for (const { p, latch, ns } of select(lines, 'opened')) {
    const { size } = new Set((countDowns.get(latch) ?? []).filter((one) => one.ns <= ns).map(({ id }) => id));
    const problem = `${p} found ${latch} open after ${size} of ${LATCH_COUNT} participants had counted down`;
    checks.check('latch not opened early', size >= LATCH_COUNT ? null : problem);
  }
}

/**
 * Checks pub/sub delivery. Unless a subscriber reported that it may have missed messages, it must receive every message
 * that was acknowledged to the publisher or delivered to another subscriber.
 */
function checkMessages(checks: Checks, lines: readonly Line[]): void {
  const revisions = new Map<string, string>();
  for (const { value, revision } of select(lines, 'published', 'received')) {
    const known = revisions.get(value) ?? revision;
    if (known !== revision) checks.fail(`the message ${value} has the revisions ${known} and ${revision}`);
    revisions.set(value, known);
  }
  const ordered = [...revisions].sort(([, a], [, b]) => Number(BigInt(a) - BigInt(b))).map(([value]) => value);
  const successors = new Map(ordered.map((value, index) => [value, ordered[index + 1]]));
  for (const { p, reason } of select(lines, 'gap')) {
    if (reason !== 'start') checks.count(`subscribe: gap (${reason})`);
    if (reason === 'data-loss') checks.fail(`${p} reported data loss, although only one node failed at a time`);
  }
  for (const [last, next] of pairsIn(select(lines, 'received', 'gap'), ({ p }) => p)) {
    if (last.t === 'gap' || next.t === 'gap') continue;
    const expected = successors.get(last.value);
    const problem = `${next.p} received ${next.value} after ${last.value}, expected ${expected ?? 'no message'}`;
    checks.check('messages in order, once and without loss', next.value === expected ? null : problem);
  }
}

/**
 * Counts a failed client call in the statistics, and fails the run if its error indicates a bug. `p` names the call.
 */
function checkNote(checks: Checks, { what, p, code, message }: JournalNote): void {
  checks.count(`${p}: ${code}`);
  if (what === 'bug' || code === 'KV_FORBIDDEN') checks.fail(`${p} failed with ${code}: ${message}`);
}
