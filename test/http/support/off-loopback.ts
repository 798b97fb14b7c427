/**
 * Runs in a network namespace that owns the given address. Starts nodes there, and prints the HTTP status of each
 * request.
 */
import { type NodeOptions, startNode } from '../../../src/index.ts';
import { httpOf } from '../../helpers/http.ts';
import { PASSWORD } from '../../helpers/users.ts';

const [host, users, ...lines] = process.argv.slice(2) as [string, string, ...string[]];
const callers = {
  stranger: { localAddress: host },
  user: { localAddress: host, auth: `anna:${PASSWORD}` },
  loopback: { localAddress: '127.0.0.1' },
};

async function statusesOf(options: NodeOptions): Promise<Record<string, unknown[]>> {
  await using node = await startNode({
    listen: `${host}:0`,
    data: 'none',
    new: true,
    partitions: 1,
    logLevel: 'silent',
    ...options,
  });
  await node.ready();
  const statuses: Record<string, unknown[]> = {};
  for (const [name, caller] of Object.entries(callers)) {
    const ask = httpOf(node.address, caller);
    statuses[name] = [];
    for (const line of lines) statuses[name].push((await ask(line.replace('NAME', name))).status);
  }
  return statuses;
}

const open = await statusesOf({ insecure: true });
const guarded = await statusesOf({ secret: 'swordfish', users });
process.stdout.write(JSON.stringify({ open, guarded }));
