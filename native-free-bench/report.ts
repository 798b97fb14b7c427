/**
 * Formats the results of the add-on benchmark as Markdown: the add-ons loaded in each mode, a table of timings, and the
 * payload size above which an add-on pays off.
 */
import { basename } from 'node:path';
import { digits, type Machine, machineText, type Spread, spreadOf, spreadText, table } from '../tools/figures.ts';
import type { ModeAnswer } from './child.ts';
import { modes, native } from './modes.ts';

/** The results of every round, keyed by mode name. */
export type Answers = Readonly<Record<string, readonly ModeAnswer[]>>;

/** The timings of one code path at one payload size, compared across the modes. */
interface Comparison {
  readonly path: string;
  readonly payloadBytes: number;
  /** The time per operation with add-ons enabled, in microseconds. */
  readonly micros: Spread;
  /** For each of the other modes, its time divided by the time with add-ons in the same round. */
  readonly ratios: readonly Spread[];
}

const others = modes.filter((mode) => mode !== native).map(({ name }) => name);
/** An add-on is considered worthwhile only if it saves more than this percentage of CPU time. */
const WORTH_PERCENT = 10;
/**
 * The code paths for which the report prints a conclusion, with their descriptions. Gets are omitted, because WebSocket
 * masks only the frames that a client sends.
 */
const CONCLUDED: Readonly<Record<string, string>> = {
  echo: 'a WebSocket echo',
  'keyval put': 'a keyval put over WebSocket',
};

export function toMarkdown(answers: Answers, machine: Machine): string {
  const comparisons = compare(answers);
  const proofs = Object.entries(answers).map(([mode, own]) => {
    const addons = [...new Set(own.flatMap((answer) => answer.addons))].map((path) => basename(path));
    return [mode, `${own.length}`, addons.join(', ') || 'none'];
  });
  const rows = comparisons.map(({ path, payloadBytes, micros, ratios }) => [
    payloadBytes === 0 ? path : `${path} ${sizeText(payloadBytes)}`,
    digits(micros.median),
    ...ratios.map((ratio) => spreadText(ratio)),
  ]);
  const columns = ['path', 'µs with add-ons', ...others.map((mode) => `${mode}: times that`)];
  return `${[
    machineText(machine),
    table(['mode', 'processes', '`.node` files in their process reports'], proofs),
    table(columns, rows),
    'Medians (least–greatest) of the rounds; of an echo, a keyval request over WebSocket and a task in a thread, CPU time.',
    ...Object.keys(CONCLUDED).flatMap((path) => others.map((mode, at) => conclusion(comparisons, path, mode, at))),
  ].join('\n\n')}\n`;
}

function compare(answers: Answers): Comparison[] {
  const nanos = (mode: string, index: number): number[] =>
    (answers[mode] ?? []).map(({ figures }) => figures[index]?.nanos ?? Number.NaN);
  return (answers[native.name]?.[0]?.figures ?? []).map(({ path, payloadBytes }, index) => {
    const own = nanos(native.name, index);
    const ratios = others.map((mode) => spreadOf(nanos(mode, index).map((value, round) => value / (own[round] ?? 0))));
    return { path, payloadBytes, micros: spreadOf(own.map((value) => value / 1000)), ratios };
  });
}

function conclusion(comparisons: readonly Comparison[], path: string, mode: string, at: number): string {
  const savings = comparisons
    .filter((comparison) => comparison.path === path)
    .map(({ payloadBytes, ratios }) => ({ payloadBytes, saved: 100 * (1 - 1 / (ratios[at] as Spread).median) }));
  const first = savings[savings.findLastIndex(({ saved }) => saved <= WORTH_PERCENT) + 1];
  const least = `${WORTH_PERCENT} % of the processor time of ${CONCLUDED[path]}`;
  if (first === undefined) return `Against ${mode} the add-on does not save ${least} at the largest size.`;
  const most = `${Math.round(savings.at(-1)?.saved ?? 0)} % at the largest`;
  return `Against ${mode} the add-on saves more than ${least} from ${sizeText(first.payloadBytes)} on (${most}).`;
}

function sizeText(bytes: number): string {
  if (bytes % 1024 ** 2 === 0) return `${bytes / 1024 ** 2} MiB`;
  return bytes % 1024 === 0 ? `${bytes / 1024} KiB` : `${bytes} B`;
}
