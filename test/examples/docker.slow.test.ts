/** Runs the manual's `docker run` line and the services of examples/compose.yaml in network namespaces. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs } from '../helpers/needs.ts';
import { composeServices, dockerRun, imageEnvironment } from './support/container-files.ts';
import { ContainerNetwork, type Environment } from './support/container-network.ts';

const test = needs('ip', 'veth');
const PATIENT = ['--timeout', '30s'];

/** Creates a directory for each `SOURCE:TARGET[:ro]` and returns them by target. */
function volumesOf({ folder }: ContainerNetwork, mounts: readonly string[]): Environment {
  const entries = mounts.map((mount) => {
    const [source = '', target = ''] = mount.split(':');
    mkdirSync(join(folder, source), { recursive: true });
    return [target, join(folder, source)];
  });
  return Object.fromEntries(entries);
}

test.serial(
  'docker run: a replacement container on the same volume serves the stored keys on another port',
  async (t) => {
    const network = await ContainerNetwork.create(t);
    const { publish, volume, args } = dockerRun();
    const spec = { args, env: imageEnvironment(), volumes: volumesOf(network, [volume]) };
    const first = await network.add();
    const node = first.startContainer(spec);
    await Promise.all([network.publish(publish, first), node.serving()]);
    await network.host.keyval(['put', 'greeting', 'hello', ...PATIENT]);
    await node.stop();

    const second = await network.add();
    await second.startContainer(spec).serving();
    const env = { KEYVAL_ENDPOINTS: await network.publish('127.0.0.1:7000:6234', second) };
    t.is(await network.host.keyval(['get', 'greeting', ...PATIENT], env), 'hello');
    t.is(await network.host.keyval(['lock', 'job', ...PATIENT, '--', 'echo', 'locked'], env), 'locked');
  },
);

test.serial(
  'Compose: the host uses the cluster through the published ports, also after a node is killed',
  async (t) => {
    const network = await ContainerNetwork.create(t);
    mkdirSync(join(network.folder, 'secrets'));
    writeFileSync(join(network.folder, 'secrets/secret'), randomBytes(32).toString('base64'));
    const services = await Promise.all(
      composeServices().map(async ([name, service]) => ({ ...service, name, machine: await network.add() })),
    );
    t.is(services.length, 3);
    const nodes = services.map(({ machine, command, environment, volumes }) => {
      machine.setHosts(services.map((other) => `${other.machine.ip} ${other.name}`));
      const env = { ...imageEnvironment(), ...environment };
      return machine.startContainer({ args: command, env, volumes: volumesOf(network, volumes) });
    });
    const published = await Promise.all(services.map(({ ports, machine }) => network.publish(`${ports[0]}`, machine)));
    await Promise.all(nodes.map((node) => node.serving()));
    for (const { machine, healthcheck } of services) await t.notThrowsAsync(machine.exec(healthcheck.test.slice(1)));

    const keyval = (endpoints: readonly string[], ...args: string[]): Promise<string> =>
      network.host.keyval([...args, ...PATIENT, '--secret-file', 'secrets/secret', '--endpoints', endpoints.join(',')]);
    // Enough keys that every node is the primary of some.
    const rows = Array.from({ length: 100 }, (_, index) => JSON.stringify({ key: `key-${index}`, value: `${index}` }));
    writeFileSync(join(network.folder, 'keys.ndjson'), rows.join('\n'));
    await keyval(published.slice(0, 1), 'import', 'keys.ndjson');
    await nodes[0]?.stop('SIGKILL');
    await keyval(published, 'put', 'key-100', '100');
    const listing = await keyval(published, 'scan', '--prefix', 'key-', '--output', 'ndjson');
    t.is(listing.split('\n').length, 101);
  },
);

test.serial(
  'a container from the example image can run as a witness (a node that votes but stores no keys)',
  async (t) => {
    const network = await ContainerNetwork.create(t);
    const machines = await Promise.all([network.add(), network.add(), network.add()]);
    const peers = machines.map(({ ip }) => ip).join(',');
    const nodes = machines.map((machine, index) => {
      const args = ['--peers', peers, '--insecure', ...(index === 2 ? ['--witness'] : [])];
      return machine.startContainer({ args, env: imageEnvironment(), volumes: volumesOf(network, [`${index}:/data`]) });
    });
    await Promise.all(nodes.map((node) => node.serving()));
    t.regex(await network.host.keyval(['cluster', '--endpoints', peers, ...PATIENT]), /1 witness/);
  },
);
