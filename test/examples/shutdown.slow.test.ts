/** Runs the programs of docs/guide/service.md, and stops them with SIGTERM or a hot reload. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { type Client, startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { install, publishedFiles } from '../helpers/installed-package.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { ExampleRun } from './support/example-run.ts';
import { Relay } from './support/relay.ts';

const PAGE = 'docs/guide/service.md';
let installation = '';

test.before('install the package', async () => {
  installation = install(await publishedFiles());
});

test.after.always('remove the package', () => rmSync(installation, { recursive: true }));

interface Service {
  readonly run: ExampleRun;
  readonly port: number;
  readonly relay: Relay;
  /** A client that bypasses the relay. */
  readonly observer: Client;
}

interface Scene extends Pick<Service, 'relay' | 'observer'> {
  start(code: string): ExampleRun;
}

function programWith(marker: string): string {
  const block = codeBlocks(PAGE).find(({ code }) => code.includes(marker));
  if (block === undefined) throw new Error(`${PAGE} has no program that contains ${marker}`);
  return block.code;
}

async function setUp(t: ExecutionContext): Promise<Scene> {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const address = await relay.listen();
  relay.targetPort = await reservePort();
  const listen = `127.0.0.1:${relay.targetPort}`;
  const node = await startNode({ listen, advertise: address, data: 'none', partitions: 1, logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const observer = await node.client({ renewal: 'main' });
  t.teardown(() => observer.close());
  const start = (code: string): ExampleRun => {
    const run = new ExampleRun({ page: PAGE, language: 'ts', code }, installation, address);
    t.teardown(() => run.kill('SIGKILL'));
    return run;
  };
  return { relay, observer, start };
}

async function startService(t: ExecutionContext): Promise<Service> {
  const { relay, observer, start } = await setUp(t);
  const port = await reservePort();
  const run = start(programWith('createServer').replace('listen(3000', `listen(${port}`));
  await until(() => run.hasEnded || run.output.includes('listening\n'));
  t.false(run.hasEnded, run.output);
  return { run, port, relay, observer };
}

/** Sends SIGTERM, and waits until the service has stopped accepting connections. */
async function terminate({ run, port }: Service): Promise<void> {
  run.kill('SIGTERM');
  await until(() => {
    const socket = connect(port, 'localhost');
    return once(socket, 'connect')
      .then(
        () => false,
        () => true,
      )
      .finally(() => socket.destroy());
  });
}

test.serial('on SIGTERM, the service of the guide completes a request in flight and ends its connection', async (t) => {
  const service = await startService(t);
  const terminated = service.relay.before(/INCR/, 1, () => terminate(service));
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  const [response] = await once(get({ host: 'localhost', port: service.port, agent }), 'response');
  t.is(await text(response), 'visit 1');
  t.is(response.headers.connection, 'close');
  await terminated;
  t.is(await service.run.ended, 0, service.run.output);
});

test.serial('on SIGTERM, the service of the guide completes a running job and releases its lock', async (t) => {
  const service = await startService(t);
  const { run, relay, observer } = service;
  await relay.before(/\{shop\}\/visits/, 1, async () => {
    await observer.put('{shop}/visits', '7');
    await terminate(service);
  });
  t.is(await run.ended, 0, run.output);
  t.is(await observer.get('{shop}/summary'), '7 visits');
  const { lock, losses } = await observer.admin().lock('{shop}/report');
  t.deepEqual({ lock, losses }, { lock: null, losses: [] });
});

test.serial('on SIGTERM during an outage, the service of the guide exits with 0', async (t) => {
  const service = await startService(t);
  service.relay.close();
  await terminate(service);
  t.is(await service.run.ended, 0, service.run.output);
});

test.serial('after hot reloads, the module of the guide has one client and runs only its newest job', async (t) => {
  const { observer, start } = await setUp(t);
  // A duplicate schedule would add a warning to the output.
  const run = start(`
    import { writeFileSync } from 'node:fs';
    import { setTimeout as sleep } from 'node:timers/promises';
    const clients = new Set();
    async function load(version, text) {
      writeFileSync(version + '.ts', ${JSON.stringify(programWith('globalThis'))}.replace('first draft', text));
      const { kv } = await import('./' + version + '.ts');
      clients.add(kv);
      while ((await kv.get('{shop}/summary')) !== text) await sleep(20);
    }
    await Promise.all([load(1, 'old'), load(2, 'old')]);
    await load(3, 'new');
    console.log('clients: ' + clients.size);
    for (const kv of clients) await kv.close();
  `);
  t.is(await run.ended, 0, run.output);
  t.is(run.output, 'clients: 1\n');
  t.is(await observer.get('{shop}/summary'), 'new');
});
