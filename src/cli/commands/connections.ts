/** `keyval connections` lists the connections of each node with their traffic and memory use. */
import { counted } from '../../base/counted.ts';
import { printable } from '../../base/printable.ts';
import { bytesText } from '../../base/quantities.ts';
import type { NodeConnections } from '../../client/admin/cluster-status.ts';
import { ExitCode } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { durationText, fittedTable, joinParagraphs } from '../shared/table.ts';

const HEADINGS = [
  'NODE',
  'FROM',
  'NAME',
  'ROLE',
  'AGE',
  'USER',
  'PROTOCOL',
  'FRAMES/S',
  'FRAMES IN',
  'BYTES IN',
  'UNSENT',
  'MEMORY',
  'READ',
];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['FRAMES IN', 'BYTES IN', 'UNSENT', 'AGE', 'ROLE', 'MEMORY', 'READ', 'PROTOCOL', 'FROM'];

export const connections: Command = {
  name: 'connections',
  operands: [],
  summary: 'list the busiest and largest connections of each node',
  details:
    'Lists up to 100 connections per node, busiest first, including Redis and HTTP clients. The 50 that use the most memory are always among them. FRAMES/S counts frames, Redis commands or HTTP requests over the last one to two seconds. UNSENT is the size of the replies that the peer has not read yet. READ is "paused" while the node is not reading from the connection, because replies are backing up or because other connections are served first.',
  options: {},
  examples: [
    ['keyval connections', 'list the connections as a table'],
    ['keyval connections --output ndjson', 'print one JSON object per connection'],
  ],
  async run({ values, format }) {
    const found = await withAnyCluster(values, (client) => client.connections());
    const lines = found.flatMap((node) =>
      node.connections.map((connection) => ({ endpoint: node.endpoint, ...connection })),
    );
    await printResults(format, { document: { nodes: found }, lines, text: connectionsText(found) });
    if (format === 'ndjson') for (const line of found.flatMap(gapsOf)) note(line);
    return found.every(({ error }) => error === null) ? ExitCode.ok : ExitCode.error;
  },
};

export function connectionsText(found: readonly NodeConnections[]): string {
  const hasTls = found.some((node) => node.connections.some(({ tls }) => tls));
  const rows = found.flatMap(({ endpoint, connections: list }) =>
    list
      .toSorted((a, b) => b.framesPerSecond - a.framesPerSecond)
      .map((connection) => [
        endpoint,
        connection.from,
        connection.name === '' ? '-' : connection.name,
        connection.role,
        durationText(connection.ageMs),
        connection.user ?? '-',
        connection.protocol,
        `${connection.framesPerSecond}`,
        `${connection.framesIn}`,
        bytesText(connection.bytesIn),
        bytesText(connection.unsentBytes),
        bytesText(connection.memoryBytes),
        connection.paused ? 'paused' : 'open',
        ...(hasTls ? [connection.tls ? 'yes' : 'no'] : []),
      ]),
  );
  const gaps = found.flatMap(gapsOf).map((line) => printable(line));
  const headings = hasTls ? [...HEADINGS, 'TLS'] : HEADINGS;
  return joinParagraphs([fittedTable([headings, ...rows], OPTIONAL_COLUMNS), gaps.join('\n')]);
}

/** Explains which of a node's connections are not listed. */
function gapsOf({ endpoint, omitted, error }: NodeConnections): string[] {
  if (error !== null) return [`${endpoint} is down: ${error.code}: ${error.message}`];
  return omitted ? [`${endpoint} omits ${counted(omitted, 'connection')} with less traffic and memory`] : [];
}
