/** `keyval connections` lists the connections of each node with their traffic and memory use. */
import type { NodeConnections } from '../../client/admin/cluster-status.ts';
import { ExitCode } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { withClient } from '../shared/connection.ts';
import { formatOf, printResults } from '../shared/output.ts';
import { bytesText, fittedTable, spanText } from '../shared/table.ts';

const HEADINGS = ['NODE', 'FROM', 'NAME', 'ROLE', 'AGE', 'FRAMES IN', 'BYTES IN', 'UNSENT', 'MEMORY', 'READ'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const YIELDING = ['MEMORY', 'UNSENT', 'FROM', 'BYTES IN', 'FRAMES IN'];

export const connections: Command = {
  name: 'connections',
  operands: [],
  summary: 'show who is connected to each node and the memory each connection holds',
  details:
    'Of each node the 100 connections that hold most memory, largest first. UNSENT: replies that the other side has not taken yet. READ: "paused" while it is not read, because its replies pile up or it waits for its turn.',
  options: {},
  examples: [
    ['keyval connections', 'a table for people'],
    ['keyval connections --output ndjson', 'one line a connection'],
  ],
  async run({ values }) {
    const format = formatOf(values);
    const found = await withClient(values, (client) => client.connections());
    const lines = found.flatMap((node) => node.connections.map((facts) => ({ endpoint: node.endpoint, ...facts })));
    await printResults(format, { document: { nodes: found }, lines, text: connectionsText(found) });
    return found.every(({ error }) => error === null) ? ExitCode.ok : ExitCode.error;
  },
};

export function connectionsText(found: readonly NodeConnections[]): string {
  const hasTls = found.some((node) => node.connections.some(({ tls }) => tls));
  const rows = found.flatMap(({ endpoint, connections: list }) =>
    list.map((facts) => [
      endpoint,
      facts.from,
      facts.name === '' ? '-' : facts.name,
      facts.role,
      spanText(facts.ageMs),
      `${facts.framesIn}`,
      bytesText(facts.bytesIn),
      bytesText(facts.unsentBytes),
      bytesText(facts.memoryBytes),
      facts.paused ? 'paused' : 'open',
      ...(hasTls ? [facts.tls ? 'yes' : 'no'] : []),
    ]),
  );
  const down = found.flatMap(({ endpoint, error }) =>
    error === null ? [] : [`${endpoint} is down: ${error.code}: ${error.message}`],
  );
  return [fittedTable([hasTls ? [...HEADINGS, 'TLS'] : HEADINGS, ...rows], YIELDING), down.join('\n')]
    .filter((paragraph) => paragraph !== '')
    .join('\n\n');
}
