/** `keyval ping` measures the round-trip time to every node. */
import type { NodeStatus } from '../../client/admin/cluster-status.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { type BytesClient, withAnyCluster } from '../shared/connection.ts';
import { printResults } from '../shared/output.ts';
import { table } from '../shared/table.ts';

interface Pong {
  readonly node: string;
  /** The round-trip time, or null if the node did not reply. */
  readonly roundTripMs: number | null;
  /**
   * The address of the commander (Raft leader) according to this node, or null if the node has none. Undefined if the
   * node is down.
   */
  readonly commander?: string | null;
  readonly error: { readonly code: string; readonly message: string } | null;
}

export const ping: Command = {
  name: 'ping',
  operands: [],
  summary: 'measure the round-trip time to every node',
  details:
    'Also shows which node each one considers the commander (Raft leader). The exit code is 0 if all nodes reply, and 1 otherwise.',
  options: {},
  examples: [['keyval ping', 'check that every node is reachable']],
  async run({ values, format }) {
    const pongs = await withAnyCluster(values, pingAll);
    await printResults(format, { document: { nodes: pongs }, lines: pongs, text: table(pongs.map(rowOf)) });
    return pongs.every(({ error }) => error === null) ? ExitCode.ok : ExitCode.error;
  },
};

/**
 * Pings all nodes. It requests the cluster status first, which discovers the nodes, opens the connections and reports
 * each unreachable node separately.
 */
async function pingAll(client: BytesClient): Promise<Pong[]> {
  const { nodes } = await client.status();
  return Promise.all(nodes.map((node) => pingOne(client, node)));
}

async function pingOne(client: BytesClient, node: NodeStatus): Promise<Pong> {
  if (node.state === 'down') return { node: node.endpoint, roundTripMs: null, error: node.error };
  try {
    const [answer] = await client.ping(node.endpoint);
    // The connection was opened just now, so the commander named in its handshake reply is still current.
    const named = client.dispatcher.links.find(({ endpoint }) => endpoint === node.endpoint)?.commanderAtLogin;
    return { node: node.endpoint, roundTripMs: answer?.roundTripMs ?? null, commander: named || null, error: null };
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    return { node: node.endpoint, roundTripMs: null, error: { code: error.code, message: error.message } };
  }
}

function rowOf({ node, roundTripMs, commander, error }: Pong): string[] {
  if (roundTripMs === null) return [node, `${error?.code}: ${error?.message}`];
  const time = `${roundTripMs.toFixed(3)} ms`;
  return [node, `${time}  ${commander === null ? 'no commander' : `commander ${commander}`}`];
}
