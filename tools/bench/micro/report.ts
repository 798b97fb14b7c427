/** Formats the results of the microbenchmarks as Markdown tables. */
import { digits, type Machine, machineText, type Spread, table } from '../../figures.ts';
import type { Pauses } from '../gc-watch.ts';
import type { SubjectName } from './child.ts';
import type { MemoryFigures } from './memory.ts';

/** With fewer keys than this, the growth of resident memory is mostly noise, so the report omits it. */
const RESIDENT_KEYS_MIN = 100_000;

export const subjects: Readonly<Record<SubjectName, string>> = {
  tables: 'the keyspace of a node: 256 tables',
  'one-table': 'the same in 1 table',
  map: 'a Map of strings to Buffers',
  node: 'keyval-node, through its client',
  redis: 'redis-server, through ioredis',
};

export interface MemoryResult {
  readonly subject: SubjectName;
  readonly keys: number;
  /** The memory measurements of one key container, or a text that explains why it was not measured. */
  readonly figures: MemoryFigures | string;
}

export interface MicroReport {
  readonly machine: Machine;
  /** For each microbenchmark, the nanoseconds per operation, as the median and range over all rounds. */
  readonly paths: readonly { readonly name: string; readonly nanos: Spread }[];
  readonly memory: readonly MemoryResult[];
}

export function toMarkdown({ machine, paths, memory }: MicroReport): string {
  const pathRows = paths.map(({ name, nanos: { median, min, max } }) => [
    name,
    digits(median),
    `${digits(min)}–${digits(max)}`,
  ]);
  const rows = (cells: (figures: MemoryFigures, keys: number) => string[] | null): string[][] =>
    memory.flatMap(({ subject, keys, figures }) => {
      const own = typeof figures === 'string' ? null : cells(figures, keys);
      return own === null ? [] : [[subjects[subject], keys.toLocaleString('en'), ...own]];
    });
  const absent = memory.filter(({ figures }) => typeof figures === 'string');
  const parts = [
    `${machineText(machine)} Keys of 16 bytes, values of 64.`,
    table(['one operation', 'ns, median of the rounds', 'least–greatest'], pathRows),
    table(['memory', 'keys', 'bytes a key', 'of these on the heap', 'resident bytes a key'], rows(memoryCells)),
    table(
      ['bytes a key', 'keys', 'key and value', 'revision, lengths, rounding', 'index', 'free in chunks'],
      rows(partCells),
    ),
    table(
      [
        'pauses',
        'keys',
        'gets and puts a second',
        'pauses a second',
        'median ms',
        'longest ms',
        '% of the time',
        'filling: longest pause ms',
        'longest put ms',
      ],
      rows(pauseCells),
    ),
    ...new Set(absent.map(({ subject, figures }) => `${subjects[subject]}: ${figures}`)),
  ];
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`;
}

function memoryCells({ usedBytes, heapBytes, residentBytes }: MemoryFigures, keys: number): string[] {
  return [usedBytes / keys, heapBytes / keys, ...(keys < RESIDENT_KEYS_MIN ? [] : [residentBytes / keys])].map(
    oneDigit,
  );
}

function partCells({ parts }: MemoryFigures, keys: number): string[] | null {
  return parts && [parts.data, parts.blocks, parts.index, parts.chunks].map((bytes) => oneDigit(bytes / keys));
}

function pauseCells({ mixPauses, fillPauses, mixPerSecond, longestPutMs }: MemoryFigures): string[] {
  return [
    digits(mixPerSecond),
    ...pausesText(mixPauses),
    fillPauses && digits(fillPauses.maxMs),
    longestPutMs && digits(longestPutMs),
  ].map((cell) => cell || '');
}

function pausesText(pauses: Pauses | null): string[] {
  if (pauses === null) return ['', '', '', ''];
  const { count, seconds, medianMs, maxMs, totalMs } = pauses;
  return [count / seconds, medianMs, maxMs, totalMs / seconds / 10].map(digits);
}

function oneDigit(value: number): string {
  return value.toFixed(1);
}
