/** TLS between real nodes, enabling it in a running cluster, and reloading its files. Ports 26770 to 26773. */

import { once } from 'node:events';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import test from 'ava';
import type { Client, NodeOptions, RunningNode } from '../../../src/index.ts';
import type { Issued } from '../../../src/io/tls/certificate-authority.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { Wire } from '../../../tools/hostile/wire.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { DnsServer } from '../../helpers/dns-server.ts';
import { readyNode, startedNode } from '../../helpers/node.ts';
import { fleeting, type Run, servingNode, startKeyvalNode } from '../../helpers/processes.ts';
import { clientHello } from '../../helpers/tls.ts';

const [own, foreign] = [new Certificates(), new Certificates()];
const { authority, options } = own;
test.after.always(() => {
  for (const one of [own, foreign]) one[Symbol.dispose]();
});
const patient = { connectTimeoutMs: 30_000, timeoutMs: 30_000 };
const filesOf = ({ cert, key }: Issued): NodeOptions => ({ ...options, tlsCert: cert, tlsKey: key });
const peersOn = (port: number): [string, string, string] => [
  `127.0.0.1:${port}`,
  `127.0.0.2:${port}`,
  `127.0.0.3:${port}`,
];

function said(run: Run, text: RegExp): Promise<Record<string, unknown>> {
  return run.until(() => run.log.find(({ message }) => text.test(`${message}`)));
}

/** Returns whether each connection between nodes uses TLS. */
async function encrypted(client: Client, peers: readonly string[]): Promise<unknown[]> {
  const all = (await client.connections()).flatMap((node) => node.connections);
  return all.filter(({ name }) => peers.includes(name.split(' ')[0] as string)).map(({ tls }) => tls);
}

test.serial('two rolling restarts migrate a cluster to TLS without losing writes', async (t) => {
  t.timeout(180_000);
  const peers = peersOn(26_770);
  const start = (at: number, more: NodeOptions): Promise<RunningNode> =>
    readyNode(t, { peers, listen: peers[at] as string, partitions: 4, data: join(own.folder, `${at}`), ...more });
  const nodes = await Promise.all(peers.map((_, at) => start(at, {})));
  let count = 0n;
  for (const tls of ['allow', 'require'] as const) {
    await using client = await connect(peers, { ...patient, tls: tls === 'require' && { caFile: authority.cert } });
    for (const at of [1, 0, 2]) {
      await nodes[at]?.close();
      const node = await start(at, { ...options, tls, new: false });
      nodes[at] = node;
      await using inside = await node.client({ ...patient, name: 'inside' });
      count += 2n;
      await client.incr('count');
      t.is(BigInt(await inside.incr('count')), count);
    }
    // Each node has a control, a bulk and a liveness connection from each other node.
    await until(async () => (await encrypted(client, peers)).length === 18);
    t.deepEqual(new Set(await encrypted(client, peers)), new Set([true]));
  }
});

test('a peer without TLS is rejected under `--tls require` and causes a warning under `--tls allow`', async (t) => {
  const peers = peersOn(26_771);
  await startedNode(t, { peers, listen: peers[2] });
  const start = (listen: string, tls: string): Run =>
    startKeyvalNode(t, ['--peers', peers.join(), '--listen', listen, ...fleeting, ...own.args, '--tls', tls]);
  const verdict = (run: Run): Promise<unknown> =>
    run.until(() => run.log.find(({ msg, peer }) => peer === peers[2] && /^peer (refuses|speaks no)/.test(`${msg}`)));
  t.like(await verdict(start(peers[0], 'require')), { msg: 'peer refuses', code: 'KV_TLS' });
  t.like(await verdict(start(peers[1], 'allow')), {
    msg: 'peer speaks no TLS: its links are not encrypted (--tls allow)',
  });
});

test("a node joins through a DNS name even if the other node's certificate lists no IP address", async (t) => {
  const dns = await DnsServer.start(t, { 'kv.test': { A: ['127.0.0.1'] } });
  const files = {
    ...filesOf(authority.node(['kv.test', 'localhost'], 1)),
    partitions: 4,
    listen: '127.0.0.1',
    advertise: 'localhost',
  };
  const first = await readyNode(t, { ...files, port: 26_772 });
  await readyNode(t, { ...files, port: 26_773, new: false, join: ['dns:kv.test:26772'], dnsServers: [dns.address] });
  await using client = await first.client(patient);
  t.is((await client.status()).nodes.length, 2);
});

test('a node reloads renewed TLS files, ignores invalid ones and closes no connection', async (t) => {
  using files = new Certificates();
  const { tlsCert, tlsKey, tlsCa } = files.options;
  const { run, address } = await servingNode(t, files.args);
  await using client = await connect(address, { ...patient, tls: { caFile: tlsCa } });
  client.on('status', ({ state }) => t.not(state, 'disconnected'));
  const served = async (): Promise<string> => {
    const socket = connectTls({ host: '127.0.0.1', port: Number(address.split(':')[1]), ca: readFileSync(tlsCa) });
    await once(socket, 'secureConnect');
    const certificate = `${socket.getPeerX509Certificate()}`;
    socket.destroy();
    return certificate;
  };
  const former = await served();
  copyFileSync(foreign.options.tlsCert, tlsCert);
  t.like(await said(run, /is not the key of/), { msg: 'TLS files refused: the former ones stay in force' });
  copyFileSync(foreign.options.tlsKey, tlsKey);
  await said(run, /not signed by an authority/);
  t.is(await served(), former);
  files.authority.node(['127.0.0.1'], 1);
  await run.until(() => run.log.filter(({ msg }) => msg === 'TLS certificate in force')[1]);
  t.is(await served(), readFileSync(tlsCert, 'utf8'));
  await client.ping();
  client.removeAllListeners('status');
});

test('a truncated or corrupt ClientHello closes the connection and is logged', async (t) => {
  const { run, address } = await servingNode(t, own.args);
  const hello = await clientHello();
  const cases = [
    [Buffer.from(hello).fill(0xff, 5), /handshake failed: \w/],
    [hello.subarray(0, 100), /handshake was not finished/],
  ] as const;
  for (const [bytes, message] of cases) {
    const wire = await Wire.connect(address);
    wire.send(bytes);
    t.true(await wire.untilClosed(50_000));
    t.like(await said(run, message), { msg: 'login refused', code: 'KV_TLS' });
  }
});

test('a node does not start if its TLS options are incomplete or clients would reject its certificate', async (t) => {
  const peers = peersOn(26_770);
  const mistakes: readonly (readonly [NodeOptions, RegExp])[] = [
    [{ tls: 'require' }, /^--tls needs --tls-cert and --tls-key/],
    [{ tlsCert: options.tlsCert }, /^--tls-cert needs --tls-key/],
    [{ ...options, tls: 'off' as never }, /^--tls must be one of require, allow/],
    [
      { ...options, tlsKey: readFileSync(options.tlsKey, 'utf8') },
      /^--tls-key must be a file path, not the file's contents$/,
    ],
    [{ ...options, tlsKey: options.tlsCert }, /^--tls-key .* contains no unencrypted PEM private key/],
    [{ ...options, tlsCa: options.tlsKey }, /^--tls-ca .* contains no PEM certificate/],
    [{ ...options, tlsCa: foreign.options.tlsCa }, /is not signed by an authority in --tls-ca/],
    [filesOf(authority.node(['expired'], 0)), /^--tls-cert .* expired on 2/],
    [filesOf(authority.node(['other'], 1)), /is not valid for 127\.0\.0\.1/],
    [filesOf(authority.client('alice', 1)), /is not a server certificate/],
  ];
  for (const [given, message] of mistakes)
    await t.throwsAsync(startedNode(t, { ...given, peers, listen: peers[0] }), { code: 'KV_USAGE', message });
});
