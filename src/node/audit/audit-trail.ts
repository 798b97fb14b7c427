/**
 * Writes the log event `audit`, which says who did what. Each user has its own allowance for each kind of line, so a
 * flood drops only lines of the same user and kind.
 */
import { hashBytes } from '../../base/bytes.ts';
import { AUDIT_EVENT, type Log } from '../../base/ports.ts';
import { printable } from '../../base/printable.ts';
import { shortenForAudit } from '../../protocol/announcement.ts';
import { SUPERUSER } from '../access/access.ts';
import type { User } from '../access/user.ts';
import type { NodeSettings } from '../settings.ts';

/** The origin of a request. Only `client` is chosen by the client. */
export interface Actor {
  readonly user: User | null;
  readonly address: string;
  readonly protocol: 'native' | 'http' | 'redis';
  readonly client: string;
}

const WINDOW_MS = 10_000;
/** The lines of one user in a window. Moving all primaries off a node takes one `admin` line for each partition. */
const LINES_MAX = { admin: 20_000, gateway: 1000, reported: 1000, steal: 1000, write: 1000 } as const;
/** The allowance while the log's reader is behind, which leaves the log's buffer to `admin` lines and quiet users. */
const BACKED_UP_LINES_MAX = 10;
/** The time within which the same request counts as a repetition. A client that awaits a change repeats it sooner. */
const REPEAT_MS = 5000;

type Kind = keyof typeof LINES_MAX;
type Details = Readonly<Record<string, string | number | boolean>>;

interface Allowance {
  readonly user: string;
  readonly kind: Kind;
  written: number;
  dropped: number;
}

export class AuditTrail {
  /** True if writes are audited. The request paths check it before they do any work for the trail. */
  readonly hasPrefixes: boolean;
  /** Identifies the set of audited prefixes, so that the nodes can compare their options (H25). */
  readonly fingerprint: string;
  readonly #prefixes: readonly Uint8Array[];
  readonly #log: Log;
  readonly #defaultUser: string;
  readonly #allowances: Map<string, Allowance> = new Map();
  /** When each unfinished change was last requested. */
  readonly #requestedAtMs: Map<string, number> = new Map();
  #nowMs = 0;
  #windowEndMs = 0;

  constructor(log: Log, { secret, auditPrefixes = [] }: Pick<NodeSettings, 'secret' | 'auditPrefixes'>) {
    this.#log = log;
    const prefixes = [...new Set(auditPrefixes.map((prefix) => prefix.trim().replace(/\*$/, '')))].sort();
    const encoded = Buffer.from(JSON.stringify(prefixes));
    this.fingerprint = hashBytes(encoded, 0, encoded.length).toString(16);
    this.#prefixes = prefixes.map((prefix) => Buffer.from(prefix));
    this.hasPrefixes = auditPrefixes.length > 0;
    this.#defaultUser = secret === null ? '(anonymous)' : SUPERUSER.name;
  }

  /** Logs an action, or counts it as dropped. `details` must contain no stored value and no secret. */
  record(kind: Kind, actor: Actor, action: string, target: string | Uint8Array, details: Details = {}): void {
    const allowance = this.#allowanceOf(kind, actor);
    const linesMax = kind !== 'admin' && this.#log.isBackedUp?.() ? BACKED_UP_LINES_MAX : LINES_MAX[kind];
    if (allowance.written >= linesMax) {
      allowance.dropped += 1;
      return;
    }
    allowance.written += 1;
    const { address, protocol, client } = actor;
    const fields: Record<string, unknown> = {
      user: allowance.user,
      address,
      action,
      target,
      protocol,
      client,
      ...details,
    };
    for (const [name, value] of Object.entries(fields))
      if (typeof value === 'string' || value instanceof Uint8Array) fields[name] = printable(shortenForAudit(value));
    this.#log.write('info', AUDIT_EVENT, fields);
  }

  /** Logs a write of the key `bytes[start, end)` if it has an audited prefix. */
  recordWrite(actor: Actor, operation: string, bytes: Uint8Array, start = 0, end: number = bytes.length): void {
    if (this.covers(bytes, start, end)) this.record('write', actor, 'write', bytes.subarray(start, end), { operation });
  }

  /** Returns whether the key `bytes[start, end)` has an audited prefix. */
  covers(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    for (const prefix of this.#prefixes) {
      let at = 0;
      while (at < prefix.length && start + at < end && prefix[at] === bytes[start + at]) at += 1;
      if (at === prefix.length) return true;
    }
    return false;
  }

  /** Returns true for the first request for a change, and false while the client repeats it or once it is done. */
  isNewChange({ user, address }: Actor, change: string, isDone: boolean): boolean {
    const id = `${user?.name} ${address} ${change}`;
    const isRepeat = this.#nowMs - (this.#requestedAtMs.get(id) ?? -Infinity) < REPEAT_MS;
    this.#requestedAtMs.delete(id);
    if (!isDone && this.#requestedAtMs.size < LINES_MAX.write) this.#requestedAtMs.set(id, this.#nowMs);
    return !isDone && !isRepeat;
  }

  /** Counts the announcements that a client could not send. */
  countOmitted(actor: Actor, lines: number): void {
    this.#allowanceOf('reported', actor).dropped += lines;
  }

  #allowanceOf(kind: Kind, actor: Actor): Allowance {
    const user = actor.user === null || actor.user === SUPERUSER ? this.#defaultUser : actor.user.name;
    const id = `${kind} ${user}`;
    const allowance = this.#allowances.get(id) ?? { user, kind, written: 0, dropped: 0 };
    this.#allowances.set(id, allowance);
    return allowance;
  }

  tick(nowMs: number): void {
    this.#nowMs = nowMs;
    if (nowMs < this.#windowEndMs) return;
    this.#windowEndMs = nowMs + WINDOW_MS;
    for (const [id, atMs] of this.#requestedAtMs) if (nowMs - atMs >= REPEAT_MS) this.#requestedAtMs.delete(id);
    // The window lasts while the log is backed up, because the log could drop the counts too.
    if (!this.#log.isBackedUp?.()) this.endWindow();
  }

  /** Logs how many lines were dropped, and renews the allowances. */
  endWindow(): void {
    for (const { user, kind, dropped } of this.#allowances.values())
      if (dropped > 0)
        this.#log.write('warn', AUDIT_EVENT, { user, action: 'lines-dropped', target: kind, lines: dropped });
    this.#allowances.clear();
  }
}
