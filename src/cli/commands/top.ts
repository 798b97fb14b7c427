/** `keyval top` samples the requests of the entire cluster, and lists the busiest users, clients and keys. */

import { printable } from '../../base/printable.ts';
import { type ClusterTop, sampleCluster } from '../../client/admin/top.ts';
import { ExitCode } from '../../errors.ts';
import { TOP_DURATION_MS, TOP_KINDS, TOP_LIMIT, TOP_ORDERS, type TopCounts } from '../../protocol/top-facts.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { bytesField, oneLine, printResults } from '../shared/output.ts';
import { joinParagraphs, shortened, table } from '../shared/table.ts';

const REPLY_MS = 3000;

export const top: Command = {
  name: 'top',
  operands: [],
  summary: 'show the busiest users, clients and keys of the cluster',
  details:
    'Samples the native, Redis and HTTP requests of all nodes, and prints requests per second. The JSON formats have the counts of the entire sample. You see only the keys that you may read, and need the admin permission to see clients and other users. The exit code is 1 if a node is missing from the sample.',
  options: {
    duration: valueOption('how long to sample: 100ms to 30s', '2s'),
    by: valueOption(`the requests to sort by: ${TOP_ORDERS.join(', ')}`, 'all'),
    limit: valueOption(`maximum number of rows in each list, up to ${TOP_LIMIT.max}`, `${TOP_LIMIT.default}`),
  },
  examples: [
    ['keyval top', 'find out who is using the cluster'],
    ['keyval top --by writes --duration 1s', 'list the busiest writers and the most written keys'],
  ],
  async run({ values, format }) {
    const options = {
      durationMs: values.durationMs('duration', TOP_DURATION_MS.min, TOP_DURATION_MS.max) ?? TOP_DURATION_MS.default,
      by: values.oneOf('by', TOP_ORDERS) ?? 'all',
      limit: values.integerInRange('limit', 1, TOP_LIMIT.max) ?? TOP_LIMIT.default,
      replyMs: values.durationMs('timeout') ?? REPLY_MS,
    };
    const found = await withAnyCluster(values, ({ dispatcher }) => sampleCluster(dispatcher, options));
    const { durationMs, users, clients, missing } = found;
    const keys = found.keys.map(({ key64, ...row }) => ({
      ...bytesField('key', Buffer.from(key64, 'base64')),
      ...row,
    }));
    const lines = Object.entries({ user: users, client: clients ?? [], key: keys, missing }).flatMap(([type, rows]) =>
      rows.map((row) => ({ type, ...row, durationMs })),
    );
    await printResults(format, { document: { ...found, keys }, lines, text: topText(found) });
    return missing.length === 0 ? ExitCode.ok : ExitCode.error;
  },
};

export function topText({ durationMs, users, clients, keys, missing }: ClusterTop): string {
  const rateOf = (count: number): string => {
    const rate = (1000 * count) / durationMs;
    return `${rate < 10 ? Number(rate.toPrecision(2)) : Math.round(rate)}`;
  };
  const list = <Row extends TopCounts>(
    rows: readonly Row[],
    headings: string[],
    cellsOf: (row: Row) => string[],
  ): string => {
    const kinds = TOP_KINDS.filter((kind) => kind !== 'other' || headings[0] !== 'KEY');
    const lines = rows.map((row) => [...kinds.map((kind) => rateOf(row[kind])), ...cellsOf(row)]);
    return rows.length === 0 ? '' : table([[...kinds.map((kind) => `${kind.toUpperCase()}/S`), ...headings], ...lines]);
  };
  const lists = joinParagraphs([
    list(users, ['USER'], ({ user }) => [user ?? '-']),
    list(clients ?? [], ['USER', 'PROTOCOL', 'FROM', 'CLIENT'], (row) => [
      row.user ?? '-',
      row.protocol,
      row.host,
      shortened(row.name) || '-',
    ]),
    list(keys, ['KEY'], ({ key64, truncated }) => [oneLine(Buffer.from(key64, 'base64')) + (truncated ? '…' : '')]),
  ]);
  return joinParagraphs([
    lists || `No matching requests were counted in ${durationMs / 1000} s.`,
    clients === null ? "Listing clients and other users needs the permission 'admin' for all keys." : '',
    missing.map(({ node, code, message }) => printable(`${node} is not included: ${code}: ${message}`)).join('\n'),
  ]);
}
