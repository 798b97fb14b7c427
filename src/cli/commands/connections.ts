/** `keyval connections` lists the connections of each node with their traffic and memory use. */
import type { NodeConnections } from '../../client/admin/cluster-status.ts';
import { ExitCode } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { withClient } from '../shared/connection.ts';
import { printResults } from '../shared/output.ts';
import { bytesText, durationText, fittedTable, joinParagraphs } from '../shared/table.ts';

const HEADINGS = ['NODE', 'FROM', 'NAME', 'ROLE', 'AGE', 'FRAMES IN', 'BYTES IN', 'UNSENT', 'MEMORY', 'READ'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['MEMORY', 'UNSENT', 'FROM', 'BYTES IN', 'FRAMES IN'];

export const connections: Command = {
  name: 'connections',
  operands: [],
  summary: 'list the connections of each node and their memory use',
  details:
    'Lists up to 100 connections per node, those that use the most memory first. UNSENT is the size of the replies that the peer has not read yet. READ is "paused" while the node is not reading from the connection, because replies are backing up or because other connections are served first.',
  options: {},
  examples: [
    ['keyval connections', 'list the connections as a table'],
    ['keyval connections --output ndjson', 'print one JSON object per connection'],
  ],
  async run({ values, format }) {
    const found = await withClient(values, (client) => client.connections());
    const lines = found.flatMap((node) =>
      node.connections.map((connection) => ({ endpoint: node.endpoint, ...connection })),
    );
    await printResults(format, { document: { nodes: found }, lines, text: connectionsText(found) });
    return found.every(({ error }) => error === null) ? ExitCode.ok : ExitCode.error;
  },
};

export function connectionsText(found: readonly NodeConnections[]): string {
  const hasTls = found.some((node) => node.connections.some(({ tls }) => tls));
  const rows = found.flatMap(({ endpoint, connections: list }) =>
    list.map((connection) => [
      endpoint,
      connection.from,
      connection.name === '' ? '-' : connection.name,
      connection.role,
      durationText(connection.ageMs),
      `${connection.framesIn}`,
      bytesText(connection.bytesIn),
      bytesText(connection.unsentBytes),
      bytesText(connection.memoryBytes),
      connection.paused ? 'paused' : 'open',
      ...(hasTls ? [connection.tls ? 'yes' : 'no'] : []),
    ]),
  );
  const down = found.flatMap(({ endpoint, error }) =>
    error === null ? [] : [`${endpoint} is down: ${error.code}: ${error.message}`],
  );
  const headings = hasTls ? [...HEADINGS, 'TLS'] : HEADINGS;
  return joinParagraphs([fittedTable([headings, ...rows], OPTIONAL_COLUMNS), down.join('\n')]);
}
