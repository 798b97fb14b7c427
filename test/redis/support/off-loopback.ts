/** Runs in a network namespace that owns the given address. Starts nodes there, and prints the replies to each client. */
import { connect } from 'node:net';
import { type NodeOptions, startNode } from '../../../src/index.ts';
import { RespClient } from '../../../tools/resp-client.ts';

const host = process.argv[2] as string;

async function repliesOf(options: NodeOptions, localAddress: string): Promise<string[]> {
  await using node = await startNode({ listen: `${host}:0`, data: 'none', new: true, logLevel: 'silent', ...options });
  await node.ready();
  using client = new RespClient(connect({ host, port: Number(node.address.split(':')[1]), localAddress }));
  client.send(['RESET'], ['AUTH', 'swordfish'], ['SET', 'a', '1'], ['QUIT']);
  await client.closed;
  return client.unread.map((reply) => reply.split(/\s/)[0] as string);
}

const open = await repliesOf({ insecure: true }, host);
const loopback = await repliesOf({ insecure: true }, '127.0.0.1');
const guarded = await repliesOf({ secret: 'swordfish' }, host);
process.stdout.write(JSON.stringify({ open, loopback, guarded }));
