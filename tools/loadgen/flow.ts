/**
 * One request loop of the load generator. It sends an operation, waits for the reply, and repeats until the run ends.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import type { Increments } from './increments.ts';
import type { Kind, Mix } from './mix.ts';
import type { Operations } from './operations.ts';
import type { Pacer } from './pacer.ts';
import type { Picker } from './zipf.ts';

/**
 * With `--verify`, this fraction of the operations increment counters that are checked for lost updates after the run.
 * The rest are chosen by the weights in `--mix`.
 */
const INCREMENT_SHARE = 0.25;

/** A loop pauses after an error, so that requests that fail immediately do not monopolize the event loop. */
const ERROR_PAUSE_MS = 10;

/** The state that all request loops of a thread share. */
export interface FlowHost {
  readonly mix: Mix;
  readonly picker: Picker;
  /** Schedules the operations. It is null if the run has no target rate. */
  readonly pacer: Pacer | null;
  readonly nowNs: () => number;
  /**
   * Called by a request loop before each operation. Returns false if the run is over; otherwise it counts the operation
   * as started and returns true.
   */
  begin(): boolean;
  readonly stopped: boolean;
  answered(kind: Kind, durationNs: number, accepted: boolean): void;
  /** Counts a failed operation. Rethrows `error` if it is not a KeyvalError. */
  failed(kind: Kind, error: unknown): void;
}

export interface FlowOptions {
  readonly random: Prng;
  readonly operations: Operations;
  /**
   * The functions that increment the counters with which `--verify` detects lost updates, or null without that option.
   */
  readonly increments: Increments | null;
}

export async function runFlow(host: FlowHost, options: FlowOptions): Promise<void> {
  while (host.begin()) {
    const startNs = host.pacer === null ? host.nowNs() : await host.pacer.turn();
    if (host.stopped) return;
    const kind = pickKind(host, options);
    try {
      const accepted = await perform(kind, host, options);
      host.answered(kind, host.nowNs() - startNs, accepted);
    } catch (error) {
      host.failed(kind, error);
      await delay(ERROR_PAUSE_MS);
    }
  }
}

function pickKind({ mix }: FlowHost, { random, increments }: FlowOptions): Kind {
  if (increments === null || random.float() >= INCREMENT_SHARE) return mix.pick(random.float());
  return random.float() < 0.5 ? 'increment-lock' : 'increment-cas';
}

function perform(kind: Kind, { picker }: FlowHost, { random, operations, increments }: FlowOptions): Promise<boolean> {
  if (kind === 'increment-lock' || kind === 'increment-cas') return (increments as Increments)[kind]();
  return operations[kind](picker.pick(random));
}
