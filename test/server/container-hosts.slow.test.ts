/** Nodes on wildcard addresses, on an interface with two addresses, and with files that are mounted on their own. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { released } from '../../tools/upgrade/versions.ts';
import { ContainerNetwork } from '../examples/support/container-network.ts';
import { needs } from '../helpers/needs.ts';

const test = needs('ip', 'veth');
const PATIENT = ['--timeout', '30s'];

for (const listen of ['0.0.0.0', '::']) {
  needs('ip', 'veth', 'git-history').serial(
    `a node with --listen ${listen} retains its keys after an upgrade and serves released clients`,
    async (t) => {
      // Release 0.1.0 stored the wildcard address as the node's name.
      await using old = await released('7b741ec');
      await using newest = await released();
      const { host } = await ContainerNetwork.create(t);
      // Without --data, so that the default state directory has to be found again.
      const args = ['--listen', listen, '--insecure', '--store', 'sqlite:keys.sqlite'];
      const env = { KEYVAL_ENDPOINTS: listen };
      const before = host.startNode(args, {}, old);
      await before.serving();
      await host.keyval(['put', 'greeting', 'hello', ...PATIENT], env, old);
      await before.stop();

      await host.startNode(args).serving();
      t.is(await host.keyval(['get', 'greeting', ...PATIENT], env, newest), 'hello');
      const cluster = await host.keyval(['cluster', '--output', 'json', ...PATIENT]);
      t.regex(cluster, /"(?:127\.0\.0\.1|\[::1\]):6234"/);
      t.notRegex(cluster, /(?:0\.0\.0\.0|\[::\]):6234/);
    },
  );
}

test.serial('a node on a wildcard address with port 0 advertises the port that it was assigned', async (t) => {
  const { host } = await ContainerNetwork.create(t);
  const node = host.startNode(['--listen', '0.0.0.0:0', '--insecure']);
  await node.serving();
  t.regex(node.output, /"address":"127\.0\.0\.1:[1-9]\d*","msg":"serving"/);
});

test.serial('a joining node logs how to fix the configuration if its peer advertises a loopback address', async (t) => {
  const network = await ContainerNetwork.create(t);
  const [lone, byJoin, byPeers] = await Promise.all([network.add(), network.add(), network.add()]);
  writeFileSync(join(network.folder, 'secret'), randomBytes(32).toString('base64'));
  const env = { KEYVAL_SECRET_FILE: 'secret' };
  await lone.startNode(['--listen', '0.0.0.0'], env).serving();
  const advice = new RegExp(`127\\.0\\.0\\.1:6234.*restart that node with --advertise ${lone.ip}:6234`);
  await t.notThrowsAsync(byJoin.startNode(['--join', lone.ip], env).printed(advice));
  await t.notThrowsAsync(byPeers.startNode(['--peers', `${lone.ip},${byPeers.ip}`], env).printed(advice));
});

test.serial('multicast discovery finds a node whose network interface has two addresses', async (t) => {
  const network = await ContainerNetwork.create(t);
  const machines = await Promise.all([network.add(), network.add()]);
  await Promise.all(machines.map((machine, index) => machine.sh(`ip address add 192.0.2.10${index}/24 dev eth0`)));
  const args = ['--join', 'multicast', '--expect', '2', '--listen', '0.0.0.0', '--insecure'];
  const nodes = machines.map((machine) => machine.startNode([...args, '--advertise', machine.ip]));
  await t.notThrowsAsync(Promise.all(nodes.map((node) => node.serving())));
});

test.serial('a node warns if its users file or TLS files are bind-mounted individually', async (t) => {
  const { host, folder } = await ContainerNetwork.create(t);
  for (const directory of ['outside', 'single files', 'directory']) mkdirSync(join(folder, directory));
  writeFileSync(join(folder, 'outside/secret'), randomBytes(32).toString('base64'));
  writeFileSync(join(folder, 'outside/users.json'), '{"users":[]}');
  await host.keyval(['tls', 'init', 'outside', '--nodes', 'localhost']);
  const files = Object.entries({
    '--secret-file': 'secret',
    '--users': 'users.json',
    '--tls-cert': 'node-localhost.pem',
    '--tls-key': 'node-localhost.key',
    '--tls-ca': 'ca.pem',
  });
  const names = files.map(([, name]) => name);
  await host.sh(`mount --bind outside directory
    for name in ${names.join(' ')}; do touch "single files/$name"; mount --bind outside/$name "single files/$name"; done`);
  const start = (directory: string) =>
    host.startNode(['--port', '0', ...files.flatMap(([option, name]) => [option, `${directory}/${name}`])]);
  const [single, whole] = [start('single files'), start('directory')];
  await Promise.all([single.serving(), whole.serving()]);
  const warned = (output: string): string[] =>
    [...output.matchAll(/"path":"[^"]*\/([^"]+)".*mounted on its own/g)].map(([, name]) => `${name}`).sort();
  // The secret is read only at startup, and a container gets a fresh mount whenever it starts.
  t.deepEqual(warned(single.output), names.filter((name) => name !== 'secret').sort());
  t.deepEqual(warned(whole.output), []);

  const addUser = (file: string) =>
    host.sh(
      `echo a-long-password-1 | ${process.execPath} ${import.meta.dirname}/../../src/cli/keyval.ts user add shop --users '${file}' --read '*'`,
    );
  await t.throwsAsync(addUser('single files/users.json'), {
    message: /mounted as a single file; mount its directory/,
  });
  await addUser('outside/users.json');
  await t.notThrowsAsync(whole.printed(/"users":1,"msg":"users file read"/));
});
