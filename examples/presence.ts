/**
 * A peer-to-peer presence list that shows who is online. Each line that you type becomes your status; Ctrl-D exits.
 * Needs Node.js 26 or newer. Run it in a clone, or copy it into a project that depends on keyval.
 *
 *     node examples/presence.ts ada 8000
 *     node examples/presence.ts bob 8001 127.0.0.1:8000
 *
 * To run it on several machines, give all of them the same secret in KEYVAL_VINE_SECRET.
 */
import { createInterface } from 'node:readline';
import { Vine } from 'keyval/vine';

const [name = 'anonymous', port, ...others] = process.argv.slice(2);

const vine = Vine({ name, cluster: 'presence' })
  .listen(port)
  .join(others)
  .set(name, 'just arrived')
  .on('data', (who, status) => console.log(`${who}: ${status ?? 'has signed off'}`))
  .on('member', (member) => console.log(`${member.name} ${member.state === 'left' ? 'has' : 'is'} ${member.state}`));

for await (const line of createInterface({ input: process.stdin })) vine.set(name, line);
await vine.delete(name).end();
