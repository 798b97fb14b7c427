/** Collects what a dry run learns about a Redis server, and concludes whether its application can move to keyval. */
import { COLLECTION_BYTES_MAX } from '../../../base/packed.ts';
import { printable } from '../../../base/printable.ts';
import { mebibytesText } from '../../../base/quantities.ts';
import { ATOMIC_LIMITS } from '../../../protocol/atomic-codec.ts';
import { countText } from '../../bulk/progress.ts';
import { JobQueues } from './job-queues.ts';
import { describeKey, type RedisRow } from './key-reader.ts';
import type { Finding, ServerReport } from './server-findings.ts';

const NAMED_KEYS_MAX = 10;
/** The levels of findings, the most serious first, and the verdict that each causes. */
const VERDICTS = { blocker: 'blocked', unchecked: 'unknown', warning: 'review' } as const;
const VERDICT_TEXTS = {
  blocked: 'the application cannot move to keyval as it is',
  unknown: 'nothing was found that prevents a move to keyval, but some checks were not possible',
  review: 'the application can move to keyval once you have dealt with the warnings',
  ready: 'nothing was found that prevents a move to keyval',
} as const;

export interface Conclusion {
  readonly verdict: keyof typeof VERDICT_TEXTS;
  readonly findings: readonly Finding[];
}

/** The largest of the keys above half of a size limit, and the number of the others. */
class LargeKeys {
  readonly #named: { key: string; type: string; bytes: number }[] = [];
  #unnamedCount = 0;
  readonly #limit: number;

  constructor(limit: number) {
    this.#limit = limit;
  }

  add({ key, type, value }: RedisRow): void {
    if (2 * value.length <= this.#limit) return;
    this.#named.push({ key, type, bytes: value.length });
    this.#named.sort((one, other) => other.bytes - one.bytes);
    this.#unnamedCount += this.#named.splice(NAMED_KEYS_MAX).length;
  }

  /**
   * Yields a warning for each of the largest keys, and one that counts the others. In the messages, `scope` follows the
   * mention of the limit.
   */
  *findings(topic: Finding['topic'], noun: string, scope: string, advice: string): Generator<Finding> {
    for (const { key, type, bytes } of this.#named) {
      const percent = Math.floor((100 * bytes) / this.#limit);
      const message = `${describeKey(key)} is a ${type} at ${percent} % of the limit of ${mebibytesText(this.#limit)}${scope}; ${advice}`;
      yield { level: 'warning', topic, message };
    }
    if (this.#unnamedCount === 0) return;
    const message = `the database has ${countText(this.#unnamedCount, `more ${noun}`)} above half of the limit${scope}`;
    yield { level: 'warning', topic, message };
  }
}

export class Assessment {
  readonly queues: JobQueues = new JobQueues();
  readonly #findings: Finding[] = [];
  readonly #collections: LargeKeys = new LargeKeys(COLLECTION_BYTES_MAX);
  readonly #strings: LargeKeys = new LargeKeys(ATOMIC_LIMITS.valueBytes);
  #limitedCommands: readonly string[] = [];

  addServer({ findings, limitedCommands }: ServerReport): void {
    for (const finding of findings) this.add(finding);
    this.#limitedCommands = limitedCommands;
  }

  add(finding: Finding): void {
    this.#findings.push(finding);
  }

  addRow(row: RedisRow): void {
    if (row.type !== 'string') this.#collections.add(row);
    else if (this.#limitedCommands.length > 0) this.#strings.add(row);
  }

  conclude(skippedKeys: number, isComplete: boolean): Conclusion {
    const all = [...this.#findings, ...this.#keyFindings(skippedKeys, isComplete)];
    const findings = Object.keys(VERDICTS).flatMap((level) => all.filter((finding) => finding.level === level));
    return { verdict: findings[0] === undefined ? 'ready' : VERDICTS[findings[0].level], findings };
  }

  *#keyFindings(skippedKeys: number, isComplete: boolean): Generator<Finding> {
    for (const { library, key } of this.queues.list()) {
      const message = `${describeKey(key)} indicates a job queue of ${library}, which can lose jobs on keyval; leave the queue in Redis`;
      yield { level: 'blocker', topic: 'queues', name: library, message };
    }
    if (skippedKeys > 0) {
      const message = `${countText(skippedKeys, 'key')} cannot be copied; standard error gives the reasons`;
      yield { level: 'blocker', topic: 'keys', message };
    }
    if (!isComplete) yield { level: 'unchecked', topic: 'keys', message: 'the dry run stopped before the last key' };
    yield* this.#collections.findings('collections', 'collection', '', 'split it if it can grow');
    const advice = 'the application uses such a command, so split the string if that command handles it';
    yield* this.#strings.findings('keys', 'string', ` for ${this.#limitedCommands.join(', ')}`, advice);
  }
}

export function conclusionText({ verdict, findings }: Conclusion): string {
  const lines = findings.map(({ level, message }) => `  ${level}: ${printable(message)}`);
  return [`verdict: ${verdict} (${VERDICT_TEXTS[verdict]})`, ...lines].join('\n');
}
