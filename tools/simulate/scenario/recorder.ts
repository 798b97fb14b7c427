/**
 * Records the operations of simulated clients, with simulated timestamps, as a history for the linearizability checker.
 * The history is held in memory and exported as JSON lines (keyval's format `kvh/1`).
 */
import { absorb, finish } from '../../../src/base/mix.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Counters, Outcome } from '../../../src/testing/world/counters.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { KeyNames } from './key-names.ts';
import { NEVER_ANSWERED } from './never-answered.ts';
import { RevisionWatch } from './revision-watch.ts';

export type Fields = Record<string, unknown>;

export type Level = 'lin' | 'stale';

export interface Recorded {
  readonly id: number;
  readonly who: string;
  readonly kind: string;
  readonly key: string;
  readonly sentNs: number;
  readonly asked: Fields;
  /** The consistency level of a read. */
  readonly level: Level;
  /**
   * True if the key's partition has since lost its data in a way that the design permits, such as a crash of all
   * replicas. The operation's outcome is then not checked.
   */
  isForgotten: boolean;
  answeredNs: number;
  outcome: Outcome | null;
  answer: Fields;
}

/**
 * The clock drift that the linearizability checker tolerates, in parts per million. Simulated clocks drift by up to 8.3
 * %, and the rest is a margin.
 */
export const DRIFT_PPM = 85_000;
/** Values longer than this are recorded in the history as their first characters and a hash. */
const VALUE_CHARACTERS_MAX = 100;
/** To save time, the hash of a long value includes only every nth character, where n is this number. */
const SAMPLE_STEP = 13;
export class Recorder {
  /** Called with each revision that a client receives. */
  onRevision: ((key: string, revision: bigint) => void) | null = null;
  /** Called for each write that failed with an error that guarantees that the write had no effect. */
  onRejected: ((key: string, value: string) => void) | null = null;
  readonly #revisions: RevisionWatch;
  readonly #world: World;
  readonly #counters: Counters;
  #operations: Recorded[] = [];
  #lastId = 0;
  readonly #names: KeyNames;

  constructor(world: World, counters: Counters, names: KeyNames) {
    this.#names = names;
    this.#revisions = new RevisionWatch(world, names);
    this.#world = world;
    this.#counters = counters;
  }

  get size(): number {
    return this.#operations.length;
  }

  get nowNs(): number {
    return Math.round(this.#world.nowMs * 1e6);
  }

  call(
    who: string,
    kind: string,
    key: string,
    asked: Fields,
    sentNs: number = this.nowNs,
    level: Level = 'lin',
  ): Recorded {
    this.#lastId += 1;
    const recorded: Recorded = {
      id: this.#lastId,
      who,
      kind,
      key,
      sentNs,
      asked,
      level,
      isForgotten: !this.#names.isCurrent(key),
      answeredNs: 0,
      outcome: null,
      answer: {},
    };
    if (!recorded.isForgotten) this.#operations.push(recorded);
    return recorded;
  }

  /**
   * Marks the pending operations on lost keys, so that the history records their outcome as unknown. Call this after a
   * partition has lost its data in a way that the design permits, such as a crash of all replicas.
   */
  forget(): void {
    for (const recorded of this.#operations)
      if (recorded.outcome === null && !this.#names.isCurrent(recorded.key)) recorded.isForgotten = true;
  }

  answered(recorded: Recorded, answer: Fields): void {
    this.#end(recorded, 'ok', answer);
    this.#revisions.answered(recorded, answer, this.nowNs);
    if (typeof answer.ver === 'string' && !recorded.isForgotten) this.onRevision?.(recorded.key, BigInt(answer.ver));
  }

  /** Records a failed request, as either without effect or with an unknown outcome. */
  failed(recorded: Recorded, error: unknown): void {
    const known = this.mustBeExpected(`${recorded.kind} ${recorded.key} by ${recorded.who}`, error);
    if (known === null) return;
    this.#end(recorded, known.outcome === 'not-done' ? 'fail' : 'unknown', {}, known.code);
  }

  /**
   * Counts a request's error and returns it. Fails the run if no injected fault can explain the error. Returns null if
   * the error is not a KeyvalError.
   */
  mustBeExpected(what: string, error: unknown): KeyvalError | null {
    if (!(error instanceof KeyvalError)) {
      const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
      this.#world.fail('client crash', `${what}: ${text}`);
      return null;
    }
    this.#counters.error(error.code);
    if (NEVER_ANSWERED.has(error.code)) this.#world.fail('unexpected error', `${what}: ${error.code} ${error.message}`);
    return error;
  }

  #end(recorded: Recorded, outcome: Outcome, answer: Fields, code = ''): void {
    if (!recorded.isForgotten) {
      recorded.outcome = outcome;
      recorded.answer = answer;
      recorded.answeredNs = this.nowNs;
    }
    const value = recorded.asked.v ?? recorded.asked.to;
    if (typeof value === 'string' && (outcome === 'fail' || answer.ok === false))
      this.onRejected?.(recorded.key, value);
    this.#counters.operation(recorded.kind, outcome);
    this.#world.note(recorded.id * 4 + outcome.length);
    if (this.#world.trace.wanted) {
      const { who, kind, key, asked } = recorded;
      const text = `${kind} ${key} ${JSON.stringify(asked)} → ${outcome} ${code}${JSON.stringify(answer)}`;
      this.#world.trace.line(who, text);
    }
  }

  /** Returns the recorded history as lines, and starts a new history. */
  take(leaseMs: number): string[] {
    const operations = this.#operations;
    this.#operations = [];
    const meta = {
      t: 'meta',
      fmt: 'kvh/1',
      seed: this.#world.seed,
      ttl: leaseMs * 1e6,
      driftPpm: DRIFT_PPM,
      denyFree: true,
    };
    return [JSON.stringify(meta), ...operations.flatMap(linesOf)];
  }
}

function linesOf({ id, who, kind, key, sentNs, asked, level, answeredNs, outcome, answer }: Recorded): string[] {
  const lvl = level === 'lin' ? {} : { lvl: level };
  const call = JSON.stringify({ t: 'call', id, p: who, ts: sentNs, f: kind, k: key, a: asked, ...lvl });
  if (outcome === null) return [call];
  return [call, JSON.stringify({ t: 'ret', id, ts: answeredNs, r: outcome, o: answer })];
}

/** Returns the result of a read as the operation history records it. */
export function readAnswer(entry: { readonly value: string; readonly revision: bigint } | null): Fields {
  return entry === null ? { v: null } : { v: inHistory(entry.value), ver: `${entry.revision}` };
}

/** Returns a value as the operation history records it: unchanged if short, and otherwise a prefix, length and hash. */
export function inHistory(value: string): string {
  if (value.length <= VALUE_CHARACTERS_MAX) return value;
  let hash = 0;
  for (let at = 0; at < value.length; at += SAMPLE_STEP) hash = absorb(hash, value.charCodeAt(at));
  return `${value.slice(0, 24)}…${value.length}:${finish(hash)}`;
}
