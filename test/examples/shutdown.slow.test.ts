/** Runs the program of docs/guide/service.md, and sends it SIGTERM while a relay delays one of its requests. */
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

async function startService(t: ExecutionContext): Promise<Service> {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const address = await relay.listen();
  relay.targetPort = await reservePort();
  const listen = `127.0.0.1:${relay.targetPort}`;
  const node = await startNode({ listen, advertise: address, partitions: 1, logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const observer = await node.client({ renewal: 'main' });
  t.teardown(() => observer.close());

  const port = await reservePort();
  const program = codeBlocks(PAGE).find(({ language }) => language === 'ts')?.code ?? '';
  const code = program.replace('listen(3000', `listen(${port}`);
  const run = new ExampleRun({ page: PAGE, language: 'ts', code }, installation, address);
  t.teardown(() => run.kill('SIGKILL'));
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
