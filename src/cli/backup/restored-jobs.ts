/**
 * Handles the records of schedules and `oncePer` jobs in a restore. They lack the runs since the backup, so the restore
 * marks each schedule with its time (C50), and names the jobs.
 */
import { rangeStartsWith } from '../../base/bytes.ts';
import { counted } from '../../base/counted.ts';
import { KEEP_SUFFIX } from '../../base/protected-keys.ts';
import { WireRowReader } from '../../base/wire-rows.ts';
import { parseStateKey, type StateKey } from '../../client/input/recipe-names.ts';
import { parseControl, scheduleKeys } from '../../client/recipes/schedule-state.ts';
import { KeyvalError } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import type { Row } from '../bulk/row-writer.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';

const KEEP_BYTES: Buffer = Buffer.from(KEEP_SUFFIX);
const JOB_STATES: readonly StateKey['state'][] = ['schedule', 'scheduleControl', 'scheduleRestore', 'period'];
const NAMED_MAX = 100;

/** Returns the job that a row's key belongs to, or null if a restore treats the key like any other. */
export function jobRecordOf({
  bytes,
  keyStart,
  keyEnd,
}: Pick<WireRowReader, 'bytes' | 'keyStart' | 'keyEnd'>): StateKey | null {
  const suffixAt = keyEnd - KEEP_BYTES.length;
  if (suffixAt < keyStart || !rangeStartsWith(bytes, suffixAt, keyEnd, KEEP_BYTES)) return null;
  const record = parseStateKey(Buffer.from(bytes.subarray(keyStart, keyEnd)).toString());
  return record !== null && JOB_STATES.includes(record.state) ? record : null;
}

export class RestoredJobs {
  readonly schedules: Set<string> = new Set();
  readonly oncePerJobs: Set<string> = new Set();
  readonly #client: BytesClient;
  readonly #marked: Set<string> = new Set();

  constructor(client: BytesClient) {
    this.#client = client;
  }

  /**
   * Restores a row of a schedule through `write`. If that will create the state or a request for a manual run, the time
   * of the restore is stored first, so that no process finds them without it, even after an interrupted restore.
   */
  async restoreSchedule<Outcome extends string>(
    { name, state: kind }: StateKey,
    { value }: Row,
    timeoutMs: number,
    write: () => Promise<Outcome>,
  ): Promise<Outcome | 'restored' | 'same'> {
    const isControl = kind === 'scheduleControl';
    if (isControl && parseControl(Buffer.from(value).toString()).manual?.result !== 'requested') return await write();
    const { state, control, restore } = scheduleKeys(name);
    if (await this.#isMissing(isControl ? control : state, timeoutMs)) {
      await this.#client.put(restore, Buffer.from(`${Math.floor(systemClock.unixMs())}`), { timeoutMs });
      this.#marked.add(name);
    }
    // The time of this restore takes the place of an earlier one in the backup.
    if (kind === 'scheduleRestore') return this.#marked.has(name) ? 'restored' : 'same';
    const outcome = await write();
    // A restore that was interrupted has not named its schedules.
    if (outcome === 'restored' || (outcome === 'same' && !(await this.#isMissing(restore, timeoutMs))))
      this.schedules.add(name);
    return outcome;
  }

  /** The request deletes nothing. Unlike a read, it needs only the permission to write. */
  async #isMissing(key: string, timeoutMs: number): Promise<boolean> {
    try {
      await this.#client.delete(key, { ifRevision: 0n, timeoutMs });
      return true;
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_CONFLICT') return false;
      throw error;
    }
  }

  /** Takes note of the records of `oncePer` jobs in a batch that has created keys. */
  onPeriodsRestored(rows: Uint8Array): void {
    for (const row = new WireRowReader(rows); row.next();) this.oncePerJobs.add((jobRecordOf(row) as StateKey).name);
  }

  /** Returns what the operator must know before the applications start. */
  describe(): string[] {
    const describe = (names: Set<string>, noun: string, consequence: string): string[] => {
      const listed = [...names]
        .sort()
        .slice(0, NAMED_MAX)
        .map((name) => quoted(oneLine(Buffer.from(name))));
      const more = names.size > NAMED_MAX ? ' and more (--output json lists all)' : '';
      const text = `restored the records of ${counted(names.size, noun)}, ${consequence}: ${listed.join(', ')}${more}`;
      return names.size === 0 ? [] : [text];
    };
    return [
      ...describe(this.schedules, 'schedule', 'which can repeat a run since the backup unless atMostOnce is set'),
      ...describe(this.oncePerJobs, 'oncePer job', 'which can repeat a run since the backup even with atMostOnce'),
    ];
  }
}
