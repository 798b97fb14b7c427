/** Sends a connection's consecutive plain commands in different slots as a wave, which keeps their order (X27). */
import type { NodeContext } from '../../node/context.ts';
import { WAVE_BYTES_MAX, WAVE_STEPS_MAX, WAVE_VERSION } from '../../protocol/limits.ts';
import type { Call } from '../commands/command.ts';
import { OutageError } from '../errors.ts';
import type { NativeKeys } from './native-keys.ts';
import type { Scheduler } from './scheduler.ts';
import type { Outcome, Unit } from './unit.ts';

/** The most that a step's arguments may have. Its value is then sent inline, also with a header (Y3). */
const STEP_BYTES_MAX: number = 60 * 1024;
/** More than the size of a request without its key and value. */
const HEADER_BYTES = 128;

export function hasWaves({ clusterMap }: NodeContext): boolean {
  return clusterMap !== null && clusterMap.settings.clusterVersion >= WAVE_VERSION;
}

function bytesOf({ args }: Call): number {
  let bytes = HEADER_BYTES;
  for (const { length } of args) bytes += length;
  return bytes;
}

/** Returns true for a single small command in database 0 that usually has one native request. */
export function fitsWave({ calls, watched, observed, fence }: Unit): boolean {
  const call = calls[0];
  if (calls.length !== 1 || call?.prefix !== '' || watched !== null || observed !== null || fence !== null)
    return false;
  return call.command.waveRole !== undefined && bytesOf(call) <= STEP_BYTES_MAX;
}

/**
 * Returns the wave that starts with `first`, or no units if a batch (X4) or a single request will do. A wave either
 * only reads, or starts and ends with a write, so that as few reads as possible wait for a disk or get a log entry.
 */
export function waveFrom(first: Unit): Unit[] {
  const units: Unit[] = [];
  const isReadOnly = first.effect === 'read';
  const counted = new Set<string>();
  let bytes = 0;
  for (let unit: Unit | null = first; unit?.state === 'waiting' && fitsWave(unit); unit = unit.next) {
    const call = unit.calls[0] as Call;
    const key = call.keys[0] as string;
    bytes += bytesOf(call);
    if ((isReadOnly && unit.effect !== 'read') || bytes > WAVE_BYTES_MAX || units.length === WAVE_STEPS_MAX) break;
    // A failed increment reads its key again to choose its error.
    if (call.command.waveRole === 'increment') counted.add(key);
    else if (counted.has(key) && (call.command.waveRole === 'replace' || unit.effect === 'delete')) break;
    units.push(unit);
  }
  if (!isReadOnly) units.length = units.findLastIndex(({ effect }) => effect !== 'read') + 1;
  return units.some(({ slot }) => slot !== first.slot) ? units : [];
}

export class Waves {
  readonly #context: NodeContext;
  readonly #keys: NativeKeys;

  constructor(context: NodeContext, keys: NativeKeys) {
    this.#context = context;
    this.#keys = keys;
  }

  /** Starts the wave of a connection's first unfinished unit, and ends its units in order. Returns false if it has none. */
  start(first: Unit, send: (unit: Unit) => Promise<Outcome> | undefined): boolean {
    const units = fitsWave(first) && hasWaves(this.#context) ? waveFrom(first) : [];
    const client = units.length === 0 ? null : this.#keys.openClient;
    if (client === null) return false;
    const scheduler = first.scheduler as Scheduler;
    const count = client.dispatcher.startWave<Outcome>({
      calls: units.map((unit) => () => send(unit)),
      timeoutMs: client.timeoutMs,
      // Strict reads without log entries would each wait for a round of confirmations.
      logsReads: first.effect !== 'read' || this.#context.settings.reads === 'strict',
      isOutage: (outcome) => outcome instanceof OutageError,
      onEnded: (outcome, index) => scheduler.end(units[index] as Unit, outcome),
      onResumed: () => scheduler.countRound(),
    });
    for (const unit of units.slice(0, count)) unit.state = 'running';
    return count > 0;
  }
}
