/**
 * Creates state that must survive a rolling upgrade, and verifies it afterwards: keys, TTLs, held locks and waiting
 * lock requests.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, Lock } from '../../src/index.ts';
import { type Check, expectNone } from '../chaos/check.ts';
import type { Login } from '../chaos/client.ts';
import { runLoops } from '../load.ts';
import { library, type Version } from './versions.ts';

const KEYS = 300;
/**
 * The TTLs of the test keys. The long one outlasts the upgrade, and the short one expires before the keys are verified.
 */
const LONG_MS = 3_600_000;
const SHORT_MS = 4000;
const TIMEOUT_MS = 20_000;
const BULK_VALUE_BYTES = 16_384;
const BULK_LOOPS = 64;

/** A lock that is held by a client of one version (released or current) while a client of the other waits for it. */
interface HeldLock {
  readonly holder: Version['name'];
  readonly lock: Lock;
  readonly next: Promise<Lock>;
  readonly isGranted: () => boolean;
}

interface PreservedState extends AsyncDisposable {
  /** Verifies and releases the locks. */
  checkLocks(): Promise<Check>;
  checkKeys(): Promise<Check>;
}

/** Writes the keys and acquires the locks, half with the released client library and half with the current one. */
export async function createPreservedState(
  versions: readonly [Version, Version],
  endpoints: readonly string[],
  { login, bulkBytes }: { readonly login?: Login | undefined; readonly bulkBytes: number },
): Promise<PreservedState> {
  await using started = new AsyncDisposableStack();
  const connected = versions.map(async (version) => {
    const { connect } = await library(version);
    const options = { timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS, name: `keeps, ${version.name}`, ...login };
    return started.adopt(await connect(endpoints, options), (client) => client.close());
  });
  const clients = (await Promise.all(connected)) as [Client, Client];
  const revisions = new Map<string, bigint>();
  const puts = Array.from({ length: KEYS }, async (_, index) => {
    const client = clients[index % 2] as Client;
    const key = `kept:${index}`;
    revisions.set(key, await client.put(key, key, hasTtl(key) ? { ttlMs: LONG_MS } : {}));
    await client.put(shortKey(index), 'short', { ttlMs: SHORT_MS });
  });
  await Promise.all(puts);
  const expiry = delay(SHORT_MS);
  const bulk = { loops: BULK_LOOPS, count: Math.floor(bulkBytes / BULK_VALUE_BYTES) };
  await runLoops(bulk, (index) => clients[0].put(`bulk:${index}`, bulkValue(index)));
  const held = await Promise.all(versions.map((version, index) => hold(version, clients, index)));
  const checkKeys = async (): Promise<Check> => {
    await expiry;
    const checked = await Promise.all(clients.map((client) => changedKeys(client, revisions)));
    const found = checked.flat();
    await runLoops(bulk, async (index) => {
      if ((await clients[1].get(`bulk:${index}`)) !== bulkValue(index)) found.push(`bulk:${index} is lost or changed`);
    });
    return expectNone(`${KEYS + bulk.count} earlier keys retain their values and TTLs`, found);
  };
  const checkLocks = async (): Promise<Check> =>
    expectNone('locks stay held, and then pass to their waiters', (await Promise.all(held.map(checkLock))).flat());
  started.move();
  return {
    checkLocks,
    checkKeys,
    [Symbol.asyncDispose]: async () => void (await Promise.all(clients.map((client) => client.close()))),
  };
}

async function changedKeys(client: Client, revisions: ReadonlyMap<string, bigint>): Promise<string[]> {
  const found = [...revisions].map(async ([key, revision], index) => {
    const [entry, short] = await Promise.all([client.getEntry(key), client.get(shortKey(index))]);
    if (entry?.value !== key || entry.revision !== revision) return [`${key} is ${entry?.value} (${entry?.revision})`];
    const lives = entry.ttlMs !== null && entry.ttlMs < LONG_MS;
    if (lives !== hasTtl(key)) return [`${key} has ${entry.ttlMs} ms to live`];
    return short === null ? [] : [`${shortKey(index)} outlives its ${SHORT_MS} ms`];
  });
  return (await Promise.all(found)).flat();
}

/** Every third key has a TTL. */
function hasTtl(key: string): boolean {
  return Number(key.split(':')[1]) % 3 === 0;
}

function bulkValue(index: number): string {
  return `${index} `.padEnd(BULK_VALUE_BYTES, `${index}`);
}

function shortKey(index: number): string {
  return `short:${index}`;
}

async function hold({ name }: Version, clients: readonly [Client, Client], index: number): Promise<HeldLock> {
  const key = `held:${name}`;
  const lock = await (clients[index] as Client).lock(key);
  let granted = false;
  const next = (clients[1 - index] as Client).lock(key).then((other) => {
    granted = true;
    return other;
  });
  // Avoid an unhandled rejection. If this lock request fails, `checkLock` reports it later.
  next.catch(() => undefined);
  return { holder: name, lock, next, isGranted: () => granted };
}

async function checkLock({ holder, lock, next, isGranted }: HeldLock): Promise<string[]> {
  const who = `the lock of the ${holder} client`;
  if (!lock.held) return [`${who} was lost: ${lock.signal.reason}`];
  if (isGranted()) return [`${who} was granted to another, too`];
  await lock.release({ confirm: true });
  const other = await next;
  await other.release({ confirm: true });
  return other.token > lock.token ? [] : [`${who} went on under token ${other.token} behind ${lock.token}`];
}
