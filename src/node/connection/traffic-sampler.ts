/**
 * Counts requests by user, client and key while a viewer's window is open. Requests go into one current sample, which
 * is added to all open windows whenever one opens or closes. Further viewers therefore cost nothing per request.
 */
import { readU16 } from '../../base/bytes.ts';
import { FrequentItems } from '../../base/frequent-items.ts';
import { LOAD, POLL } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { writesKey } from '../../protocol/operations.ts';
import { TOP_KINDS, type TopClient, type TopCounts, type TopKind } from '../../protocol/top-facts.ts';
import { keyEndOf } from '../../protocol/write.ts';
import { SUPERUSER } from '../access/access.ts';
import type { User } from '../access/user.ts';
import type { Connection } from './connection.ts';

const COUNTERS = 1024;
const NAME_LENGTH_MAX = 255;
/** A longer key is counted under this many of its bytes, followed by one more character that marks the truncation. */
export const SAMPLED_KEY_BYTES_MAX = 512;

/**
 * Counts requests by item and kind. Each kind has its own counters, so that a flood of reads cannot displace the
 * busiest locks.
 */
class Tally {
  readonly reads: FrequentItems = new FrequentItems(COUNTERS);
  readonly writes: FrequentItems = new FrequentItems(COUNTERS);
  readonly locks: FrequentItems = new FrequentItems(COUNTERS);
  readonly other: FrequentItems = new FrequentItems(COUNTERS);

  addAll(tally: Tally): void {
    for (const kind of TOP_KINDS) tally[kind].forEach((item, count) => void this[kind].add(item, count));
  }

  rows(): ({ item: string } & TopCounts)[] {
    const rows = new Map<string, { item: string } & TopCounts>();
    for (const kind of TOP_KINDS) {
      this[kind].forEach((item, count) => {
        const row = rows.get(item) ?? { item, reads: 0, writes: 0, locks: 0, other: 0 };
        row[kind] = count;
        rows.set(item, row);
      });
    }
    return [...rows.values()];
  }
}

export class Sample {
  /** The requests by user name, which is '' for the secret. */
  readonly users: Tally = new Tally();
  /** The requests by client. Each item is a `TopClient` as JSON. */
  readonly clients: Tally = new Tally();
  /** The requests by key. Each item has one character for each byte of its key. */
  readonly keys: Tally = new Tally();
  readonly #items: WeakMap<object, { user: User | null; name: string; item: string }> = new WeakMap();
  readonly #key: Buffer = Buffer.alloc(SAMPLED_KEY_BYTES_MAX + 1);

  /** Counts the request in the connection's decoder, which has not been validated yet. */
  countFrame(from: Connection, row: OperationRow | null): void {
    const { buffer, bodyStart, bodyEnd } = from.decoder;
    const kind = row === null ? 'other' : kindOf(row, buffer, bodyStart);
    this.#countClient(kind, from, from.user, from.name, describeNative);
    if (row === null || row.keyOffset === null || row.metric === 'other' || kind === 'other') return;
    const start = bodyStart + row.keyOffset;
    if (start > bodyEnd) return;
    const end = row.payload === null ? start + readU16(buffer, start - 2) : keyEndOf(buffer, bodyStart);
    if (end > bodyEnd) return;
    if (row.keys === null) return this.countKey(kind, buffer, start, end);
    for (const key = row.keys.keysIn(buffer, end, bodyEnd); key.next();)
      if (!key.isChannel) this.countKey(key.isWrite ? 'writes' : 'reads', buffer, key.keyStart, key.keyEnd);
  }

  /** Counts a gateway's request. Connections with the same user, host and name count as one client. */
  countRequest(
    kind: TopKind,
    protocol: 'redis' | 'http',
    from: { readonly remoteHost: string },
    caller: User,
    name: string,
  ): void {
    const describe = (): ClientInfo => ({
      protocol,
      name: name.slice(0, NAME_LENGTH_MAX),
      host: from.remoteHost,
      id: null,
    });
    this.#countClient(kind, from, caller === SUPERUSER ? null : caller, name, describe);
  }

  /** Counts one use of a key. A string has one character for each byte, and is copied because it may be a slice. */
  countKey(kind: TopKind, key: Uint8Array | string, start = 0, end: number = key.length): void {
    const length = Math.min(end - start, SAMPLED_KEY_BYTES_MAX);
    if (length === 0) return;
    for (let at = 0; at < length; at += 1)
      this.#key[at] = typeof key === 'string' ? key.charCodeAt(start + at) : (key[start + at] as number);
    this.keys[kind].add(this.#key.toString('latin1', 0, length < end - start ? length + 1 : length));
  }

  #countClient<From extends object>(
    kind: TopKind,
    from: From,
    user: User | null,
    name: string,
    describe: (from: From) => ClientInfo,
  ): void {
    let known = this.#items.get(from);
    if (known === undefined || known.user !== user || known.name !== name) {
      known = { user, name, item: JSON.stringify({ ...describe(from), user: user?.name ?? null }) };
      this.#items.set(from, known);
    }
    this.users[kind].add(user?.name ?? '');
    this.clients[kind].add(known.item);
  }
}

type ClientInfo = Omit<TopClient, 'user'>;

function describeNative({ user, name, channel, actor, client }: Connection): ClientInfo {
  const host = (actor?.address ?? channel.remoteAddress).replace(/:\d+$/, '');
  return { protocol: 'native', name: user === null ? name : name.slice(user.name.length + 1), host, id: client };
}

function kindOf(row: OperationRow, bytes: Uint8Array, start: number): TopKind {
  if (row.metric === 'lock') return 'locks';
  if (row.opcode === LOAD || writesKey(row, bytes, start)) return 'writes';
  return row.metric === 'read' || (row.permission === 'read' && row.opcode !== POLL) ? 'reads' : 'other';
}

export interface Viewer {
  readonly user: User;
}

export class TrafficSampler {
  /** The sample in which requests are counted, or null while no window is open. */
  current: Sample | null = null;
  readonly #windows: Map<Viewer, Sample> = new Map();

  get viewers(): Viewer[] {
    return [...this.#windows.keys()];
  }

  open(viewer: Viewer): void {
    this.#distribute();
    this.#windows.set(viewer, new Sample());
  }

  /** Returns the requests since the viewer's window was opened. */
  close(viewer: Viewer): Sample {
    this.#distribute();
    const sample = this.#windows.get(viewer) as Sample;
    this.#windows.delete(viewer);
    if (this.#windows.size === 0) this.current = null;
    return sample;
  }

  #distribute(): void {
    const { current } = this;
    this.current = new Sample();
    if (current === null) return;
    for (const sample of this.#windows.values())
      for (const tally of ['users', 'clients', 'keys'] as const) sample[tally].addAll(current[tally]);
  }
}
