/**
 * A stand-in for `keyval-node` in tests of the launcher. It listens on `--listen` and reports over
 * IPC as a node does. FAKE_NODE=`ADDRESS=BEHAVIOUR` makes one node misbehave: `refuses` fails at
 * startup, and `deaf` ignores SIGTERM.
 */
import { createServer } from 'node:net';
import { parseArgs } from 'node:util';

const { values } = parseArgs({
  options: { peers: { type: 'string' }, listen: { type: 'string' }, data: { type: 'string' } },
});
const address = values.listen ?? '';
const [culprit, behaviour] = process.env.FAKE_NODE?.split('=') ?? [];
const isDeaf = culprit === address && behaviour === 'deaf';
const refuses = culprit === address && behaviour === 'refuses';

process.on('disconnect', () => process.exit(0));
process.on('SIGTERM', () => isDeaf || process.exit(0));
console.log(
  JSON.stringify({
    msg: 'starting',
    ...values,
    maxMemory: process.env.KEYVAL_MAX_MEMORY,
    isNew: process.env.KEYVAL_NEW === '1',
  }),
);
if (refuses) {
  process.send?.({ type: 'failed', code: 'KV_USAGE', message: 'no such peer' }, () => process.exit(2));
} else {
  const [host, port] = address.split(':');
  createServer().listen({ host, port: Number(port) }, () => process.send?.({ type: 'ready', address }));
}
