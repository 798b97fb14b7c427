/** Collects what a dry run learns about a Redis server, and concludes whether its application can move to keyval. */
import { COLLECTION_BYTES_MAX } from '../../../base/packed.ts';
import { printable } from '../../../base/printable.ts';
import { countText } from '../../bulk/progress.ts';
import { JobQueues } from './job-queues.ts';
import { describeKey, type RedisRow } from './key-reader.ts';
import type { Finding } from './server-findings.ts';

const NAMED_COLLECTIONS_MAX = 10;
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

export class Assessment {
  readonly queues: JobQueues = new JobQueues();
  readonly #findings: Finding[] = [];
  readonly #largest: { key: string; type: string; bytes: number }[] = [];
  #unnamedCollections = 0;

  add(finding: Finding): void {
    this.#findings.push(finding);
  }

  /** Records a collection above half of the limit, where a node starts to warn too. */
  addRow({ key, type, value }: RedisRow): void {
    if (type === 'string' || 2 * value.length <= COLLECTION_BYTES_MAX) return;
    this.#largest.push({ key, type, bytes: value.length });
    this.#largest.sort((one, other) => other.bytes - one.bytes);
    this.#unnamedCollections += this.#largest.splice(NAMED_COLLECTIONS_MAX).length;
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
    for (const { key, type, bytes } of this.#largest) {
      const percent = Math.floor((100 * bytes) / COLLECTION_BYTES_MAX);
      const message = `${describeKey(key)} is a ${type} at ${percent} % of the limit of ${COLLECTION_BYTES_MAX / 2 ** 20} MiB; split it if it can grow`;
      yield { level: 'warning', topic: 'collections', message };
    }
    if (this.#unnamedCollections > 0) {
      const message = `the database has ${countText(this.#unnamedCollections, 'more collection')} above half of the limit`;
      yield { level: 'warning', topic: 'collections', message };
    }
  }
}

export function conclusionText({ verdict, findings }: Conclusion): string {
  const lines = findings.map(({ level, message }) => `  ${level}: ${printable(message)}`);
  return [`verdict: ${verdict} (${VERDICT_TEXTS[verdict]})`, ...lines].join('\n');
}
