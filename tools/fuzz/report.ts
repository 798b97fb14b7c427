/** Formats the progress, statistics and findings of a fuzzing run for the terminal. */
import { count, percent, rounded, tableText } from '../figures.ts';
import type { Finding } from './engine/finding.ts';
import type { TargetFigures } from './engine/worker.ts';
import type { FuzzReport } from './supervisor.ts';

const STACK_LINES_SHOWN = 6;

export function reportText(report: FuzzReport): string {
  const { seconds, tried, seed, workers, findings, targets, files } = report;
  const sum = (of: 'covered' | 'blocks'): number => files.reduce((total, file) => total + file[of], 0);
  const rows = targets.map((one) => {
    const perSecond = (one.tried / Math.max(1, one.ranMs)) * 1000;
    return [one.target, rounded(one.tried), rounded(perSecond), rounded(one.corpus), share(one.covered, one.blocks)];
  });
  return [
    tableText(['target', 'inputs', 'inputs/s', 'corpus', 'blocks covered'], rows),
    tableText(
      ['file', 'blocks covered'],
      files.map(({ path, covered, blocks }) => [path, share(covered, blocks)]),
    ),
    `${rounded(tried)} inputs in ${seconds.toFixed(0)} s (${rounded(tried / seconds)} a second, ${count(workers, 'thread')}, seed ${seed}), ` +
      `${share(sum('covered'), sum('blocks'))} blocks, ${findings.length} findings`,
  ].join('\n\n');
}

/** Returns the targets among `names` that ran no mutated input or covered no code. */
export function findUntested({ targets }: Pick<FuzzReport, 'targets'>, names: readonly string[]): string[] {
  return names.filter(
    (name) => !targets.some(({ target, ranMs, covered }) => target === name && ranMs > 0 && covered > 0),
  );
}

function share(covered: number, blocks: number): string {
  return `${covered} of ${blocks} (${percent(covered, blocks)})`;
}

export function findingText(file: string, finding: Finding): string {
  const stack = finding.stack.split('\n').slice(1, STACK_LINES_SHOWN).join('\n');
  return [
    `${finding.target}: ${finding.kind}: ${finding.message}`,
    ...(stack === '' ? [] : [stack]),
    `  again with: npm run fuzz -- --reproduce ${file}`,
  ].join('\n');
}

export function liveLine(targets: readonly TargetFigures[]): string {
  const tried = targets.reduce((total, one) => total + one.tried, 0);
  return `${rounded(tried)} inputs, blocks covered: ${targets.map((one) => `${one.target} ${one.covered}`).join(', ')}`;
}
