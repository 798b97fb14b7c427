/** Tests the history lines that are recorded for every outcome of a request. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type Client, type Code, KeyvalError, type Lock } from '../../../src/index.ts';
import { HistoryWriter } from '../../../tools/loadgen/history-writer.ts';
import { RecordedRequests } from '../../../tools/loadgen/recorded-requests.ts';

/** Returns a fake client whose requests all return or throw what `ends` does. */
function clientThat(ends: () => unknown): Client {
  const request = async (): Promise<unknown> => ends();
  return {
    getEntry: request,
    put: request,
    delete: request,
    cas: request,
    incr: request,
    lock: request,
    tryLock: request,
  } as unknown as Client;
}

function failsWith(code: Code): () => never {
  return () => {
    throw new KeyvalError(code, 'a test');
  };
}

/** Returns the history lines that `act` records, without timestamps. */
async function linesOf(ends: () => unknown, act: (requests: RecordedRequests) => Promise<unknown>): Promise<unknown[]> {
  const folder = mkdtempSync(join(tmpdir(), 'loadgen-'));
  const path = join(folder, 'history');
  const history = new HistoryWriter({ path, nowNs: () => 1, writer: 2, writers: 3 });
  const options = { client: clientThat(ends), history, owner: '0.1', valueBytes: 4 };
  await act(new RecordedRequests(options)).catch((error) => {
    if (!(error instanceof KeyvalError)) throw error;
  });
  history.close();
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  rmSync(folder, { recursive: true });
  return lines.map((line) => {
    const { ts, ...rest } = JSON.parse(line);
    return ts === 1 ? rest : { ts, ...rest };
  });
}

const lock = { key: 'a', token: 9n, release: async () => undefined } as unknown as Lock;
const lostLock = { ...lock, release: async () => failsWith('KV_NOT_HELD')() } as unknown as Lock;
const entry = { value: '1.2~', revision: 5n, ttlMs: null };
const acquire = { f: 'acquire', a: { s: '0.1' } };
const release = { f: 'release', a: { s: '0.1', token: '9' } };

/**
 * Each case has a request, its outcome, and the expected call and return lines. The result defaults
 * to `ok`.
 */
const requests: readonly (readonly [
  name: string,
  act: (requests: RecordedRequests) => Promise<unknown>,
  ends: () => unknown,
  call: object,
  ret: object,
])[] = [
  ['a get', (all) => all.get('a'), () => entry, { f: 'get', lvl: 'lin', a: {} }, { o: { v: '1.2', ver: '5' } }],
  [
    'a get of a missing key',
    (all) => all.getEntry('a'),
    () => null,
    { f: 'get', lvl: 'lin', a: {} },
    { o: { v: null } },
  ],
  ['a put', (all) => all.put('a', '1.3~'), () => 6n, { f: 'put', a: { v: '1.3' } }, { o: { ver: '6' } }],
  ['a delete', (all) => all.delete('a'), () => true, { f: 'del', a: {} }, { o: { found: true } }],
  ['an incr', (all) => all.incr('a'), () => 3n, { f: 'incr', a: {} }, { o: { v: '3' } }],
  [
    'a conflicting cas',
    (all) => all.cas('a', 5n, '1.4~'),
    () => ({ ok: false, revision: 0n }),
    { f: 'cas', a: { ver: '5', to: '1.4' } },
    { o: { ok: false, ver: '0' } },
  ],
  ['a granted lock', (all) => all.lock('a'), () => lock, acquire, { o: { got: true, token: '9' } }],
  ['a request for a busy lock', (all) => all.lock('a'), failsWith('KV_LOCK_BUSY'), acquire, { o: { got: false } }],
  ['an unsuccessful tryLock', (all) => all.tryLock('a'), () => null, acquire, { o: { got: false } }],
  ['a release', (all) => all.release(lock), () => null, release, { o: { ok: true } }],
  ['the release of a lost lock', (all) => all.release(lostLock), () => null, release, { o: { ok: false } }],
  // A request is recorded as `fail` only if its error code guarantees that it had no effect.
  [
    'a KV_NO_QUORUM error',
    (all) => all.incr('a'),
    failsWith('KV_NO_QUORUM'),
    { f: 'incr', a: {} },
    { r: 'fail', o: {} },
  ],
  [
    'a KV_AMBIGUOUS error',
    (all) => all.incr('a'),
    failsWith('KV_AMBIGUOUS'),
    { f: 'incr', a: {} },
    { r: 'unknown', o: {} },
  ],
  ['a KV_LOCK_LOST error', (all) => all.lock('a'), failsWith('KV_LOCK_LOST'), acquire, { r: 'unknown', o: {} }],
];

for (const [name, act, ends, call, ret] of requests) {
  test(`loadgen's operation history records the request and the outcome of ${name}`, async (t) => {
    t.deepEqual(await linesOf(ends, act), [
      { t: 'call', id: 2, p: '0.1', k: 'a', ...call },
      { t: 'ret', id: 2, r: 'ok', ...ret },
    ]);
  });
}

test("when a loadgen client ends its session with leave(), a 'close' operation is recorded in the operation history", async (t) => {
  const lines = await linesOf(
    () => null,
    async (all) => all.leave(),
  );
  t.deepEqual(lines, [{ t: 'call', id: 2, p: '0.1', f: 'close', a: { s: '0.1' } }]);
});
