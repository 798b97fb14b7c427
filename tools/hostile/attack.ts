/**
 * Defines the interface of an attack in `npm run hostile`, and the counters in which an attack records the node's
 * responses. Also has helpers that limit an attack's rate, choose its keys and open its sessions.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import type { RoutingTable } from '../../src/protocol/hello-codec.ts';
import { attach } from '../../test/helpers/bodies.ts';
import { partitionOfKey } from '../chaos/watch.ts';
import { runLoops } from '../load.ts';
import { describeReply, OWNER, type Wire } from './wire.ts';

export interface AttackContext {
  /** The `host:port` addresses of a three-node cluster without a secret. Attacks target the first node. */
  readonly nodes: readonly string[];
  /** The address of a standalone node that has a secret and user accounts. */
  readonly guarded: string;
  readonly secret: string;
  /** The users file and the log file of the node that requires authentication, which runs apart from the cluster. */
  readonly usersFile: string;
  readonly guardedLog: string;
  /** The folder of the certificate authority, if the cluster requires TLS. */
  readonly authority?: string | undefined;
  /** The approximate duration of the attack. */
  readonly seconds: number;
  /** The number of connections for attacks that hold many open. */
  readonly connections: number;
  /** The number of requests that an attack sends in a single socket write, if it floods the node in that way. */
  readonly requests: number;
  /** The fraction of its test cases that an attack runs, if it has a long list of them. */
  readonly share: number;
  /** The port for an attack that starts its own cluster. */
  readonly port: number;
  readonly random: Prng;
  readonly tally: Tally;
}

export interface Attack {
  readonly name: string;
  /** Describes what the attack sends, and how the node must react. */
  readonly does: string;
  /**
   * The limit for the p99 latency of the well-behaved clients, if it differs from the default. It is infinite for an
   * attack that starts its own cluster, which those clients do not use.
   */
  readonly honestP99Ms?: number;
  /**
   * If true, the well-behaved clients that run during the attack use the standalone node that requires authentication,
   * instead of the cluster.
   */
  readonly isAtGuarded?: boolean;
  /** If true, the attack runs against a cluster that requires TLS. */
  readonly needsTls?: boolean;
  run(context: AttackContext): Promise<void>;
}

/** A node applies a transaction in one step, so that it is atomic. The largest ones may delay others for this long. */
export const LARGEST_WRITES_P99_MS = 250;

/** The timeouts for a node's expected reactions. Tests, which do not check timings, raise them. */
export const patience: { hangMs: number; lateMs: number } = {
  /** A node that takes longer than this to react counts as hanging. */
  hangMs: 5000,
  /** The tolerated delay when a node enforces one of its own timeouts, such as the login timeout. */
  lateMs: 1500,
};

/** The report lists at most this many distinct failures per attack. */
const TEXTS_MAX = 8;

export interface Findings extends Pick<Tally, 'attempts' | 'answered' | 'refused' | 'dropped' | 'hangs' | 'notes'> {
  readonly texts: readonly string[];
}

export class Tally {
  attempts = 0;
  answered = 0;
  refused = 0;
  dropped = 0;
  /** The number of times that a node did not reply in time. */
  hangs = 0;
  /** Additional measurements, each of which gets a line in the report. */
  readonly notes: string[] = [];
  readonly #texts: Map<string, number> = new Map();

  /** Records unexpected behaviour of the node. */
  failed(text: string): void {
    if (this.#texts.has(text) || this.#texts.size < TEXTS_MAX) this.#texts.set(text, (this.#texts.get(text) ?? 0) + 1);
  }

  /** Records that the node neither replied nor closed the connection in time. */
  hung(text: string): void {
    this.hangs += 1;
    this.failed(`hangs: ${text}`);
  }

  /** Records the failure `text` unless the condition holds. */
  expect(holds: boolean, text: string): void {
    if (!holds) this.failed(text);
  }

  get findings(): Findings {
    const { attempts, answered, refused, dropped, hangs, notes } = this;
    const texts = [...this.#texts].map(([text, times]) => (times > 1 ? `${text} (${times} times)` : text));
    return { attempts, answered, refused, dropped, hangs, notes, texts };
  }
}

/**
 * Calls the function `step` repeatedly for `seconds`. It starts at most `perSecond` calls per second, and at most
 * `atATime` calls run concurrently.
 */
export async function untilOver(
  seconds: number,
  { atATime, perSecond }: { atATime: number; perSecond: number },
  step: (number: number) => Promise<void>,
): Promise<void> {
  const startMs = performance.now();
  await runLoops({ loops: atATime, count: Math.ceil(seconds * perSecond) }, async (number) => {
    await pause(startMs + (number * 1000) / perSecond - performance.now());
    if (performance.now() < startMs + seconds * 1000) await step(number);
  });
}

export async function pause(ms: number): Promise<void> {
  if (ms > 0) await delay(ms);
}

/** Returns a loopback source address. It changes every 1,000 connections, so that ephemeral ports do not run out. */
export function sourceAddress(index: number): string {
  return `127.0.1.${1 + (Math.floor(index / 1000) % 200)}`;
}

/** Returns `count` keys whose primary is the attacked node, or another node if `elsewhere` is true. */
export function keysOf(table: RoutingTable, count: number, prefix: string, elsewhere = false): string[] {
  const keys: string[] = [];
  for (let number = 0; keys.length < count; number += 1) {
    const key = `${prefix}${number}`;
    const primary = table.primaries[partitionOfKey(key, table.partitions)];
    if ((primary === table.self) !== elsewhere) keys.push(key);
  }
  return keys;
}

/** Returns the partitions whose primary is the attacked node. */
export function partitionsOf(table: RoutingTable): number[] {
  return [...table.primaries.keys()].filter((partition) => table.primaries[partition] === table.self);
}

export function newSession(random: Prng, owner: Uint8Array = OWNER): Buffer {
  return Buffer.concat([owner, randomBytes(random, 8)]);
}

export function randomBytes(random: Prng, count: number): Buffer {
  return Buffer.from(Array.from({ length: count }, () => random.below(256)));
}

/**
 * Registers a client session with the partition that owns `key`, and returns the ID that the node assigns to the
 * registration. Throws if that fails.
 */
export async function attachTo(
  wire: Wire,
  { partitions }: RoutingTable,
  key: string,
  session: Uint8Array,
  leaseMs?: number,
): Promise<bigint> {
  const partition = partitionOfKey(key, partitions);
  const body = attach({ partition, session, ...(leaseMs === undefined ? {} : { leaseMs }) });
  const reply = await wire.request('ATCH', 0x7000_0000 + partition, body);
  if (reply?.opcode !== 'DONE') throw new Error(`ATCH was answered by ${describeReply(reply)}`);
  return reply.body.readBigUInt64BE(1);
}
