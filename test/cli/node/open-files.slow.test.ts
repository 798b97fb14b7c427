/** A node with a low limit on open files logs a warning and survives more clients than it can accept. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { ExecutionContext } from 'ava';
import { statusText } from '../../../src/cli/commands/status.ts';
import type { UpNode } from '../../../src/client/admin/health.ts';
import type { Client } from '../../../src/index.ts';
import { programEntry } from '../../../tools/cluster/checkout.ts';
import { connect } from '../../helpers/connect.ts';
import { RawHttp } from '../../helpers/http.ts';
import { needs } from '../../helpers/needs.ts';
import { cleanEnvironment } from '../../helpers/processes.ts';

const entry = programEntry('keyval-node');
const CLIENTS = 100;
const PATIENT = { connectTimeoutMs: 30_000, timeoutMs: 30_000, renewal: 'main' } as const;

type Line = Readonly<Record<string, unknown>>;

const onLinux = needs('linux');

async function nodeWithFiles(t: ExecutionContext, files: number) {
  const directory = mkdtempSync(join(tmpdir(), 'keyval-files-'));
  const script = `ulimit -n ${files}; exec "${process.execPath}" "${entry}" --port 0 --data "${directory}" --new`;
  const node = spawn('sh', ['-c', script], { stdio: ['ignore', 'pipe', 'inherit'], env: cleanEnvironment });
  t.teardown(() => {
    node.kill('SIGKILL');
    rmSync(directory, { recursive: true });
  });
  const lines = createInterface({ input: node.stdout })[Symbol.asyncIterator]();
  const seen: Line[] = [];
  const until = async (event: string): Promise<Line> => {
    for (;;) {
      const { value, done } = await lines.next();
      if (done === true) throw new Error(`ended: ${JSON.stringify(seen.at(-1))}`);
      seen.push(JSON.parse(value) as Line);
      if (seen.at(-1)?.msg === event) return seen.at(-1) as Line;
    }
  };
  const address = (await until('serving')).address as string;
  return { node, address, seen, until };
}

onLinux('keyval status reports an open-file limit that is too low for --max-connections', async (t) => {
  const { address } = await nodeWithFiles(t, 256);
  await using client = await connect(address, PATIENT);
  const status = await client.status();
  t.regex(
    statusText(status, null, Number.POSITIVE_INFINITY),
    /open-file limit of \S+ allows only 1\d\d connections, but --max-connections is 10000\.\nRaise `ulimit -n`/,
  );
  const nodes = status.nodes.map((node) => {
    const { lowFileLimit: _, ...facts } = node as UpNode;
    return facts;
  });
  t.notRegex(statusText({ ...status, nodes }), /ulimit/, 'a node that reports no low limit causes no warning');
});

onLinux(
  'idle unauthenticated connections do not lock out a new client when the node is limited to 256 open files',
  async (t) => {
    const { address } = await nodeWithFiles(t, 256);
    for (const firstByte of ['', 'G', '\xd6']) {
      for (let count = 0; count < 256; count += 1) {
        const { socket } = new RawHttp(address, firstByte);
        t.teardown(() => socket.destroy());
        await once(socket, 'connect');
      }
      t.regex(await new RawHttp(address, 'GET /livez HTTP/1.0\r\n\r\n').closed, /^HTTP\/1.1 200 /);
    }
  },
);

onLinux(
  'a node limited to 64 open files rejects excess clients, and accepts new ones after others disconnect',
  async (t) => {
    const { node, address, seen, until } = await nodeWithFiles(t, 64);
    const warning = seen.find(({ level }) => level === 'warn');
    t.like(warning, { openFiles: 64, maxConnections: 10_000 });
    const room = Number(warning?.connections);
    t.true(room > 0 && room < 64);

    // This client connects first, because on a busy machine all of the following clients may time out.
    await using first = await connect(address, PATIENT);
    const tried = Array.from({ length: CLIENTS }, () => connect(address, { connectTimeoutMs: 3000, renewal: 'main' }));
    const settled = await Promise.allSettled(tried);
    const clients = settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value as Client] : []));
    t.true(clients.length < room, `${clients.length} of ${room}`);
    while (clients.length + 1 < room) clients.push(await connect(address, PATIENT));
    t.is(await new RawHttp(address, '').closed, '');
    while ((await until('login refused')).code !== 'KV_OVERLOADED');
    await first.put('k', 'v');
    await Promise.all(clients.map((client) => client.close()));
    await using later = await connect(address, PATIENT);
    t.is(await later.get('k'), 'v', 'there is room again');
    node.kill('SIGTERM');
    t.is((await until('stopping')).reason, 'SIGTERM');
  },
);
