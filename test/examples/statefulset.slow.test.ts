/** Runs the pods of examples/statefulset.yaml in network namespaces, with the names that Kubernetes would give them. */
import { randomBytes } from 'node:crypto';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { poll } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { manualCommand, podSettings, statefulSet, tlsVariables } from './support/container-files.ts';
import { ContainerNetwork, type Environment, type Machine, type Program } from './support/container-network.ts';

/** The namespace of the commands in the manual. */
const NAMESPACE = 'default';
const test = needs('ip', 'veth');
const { metadata, spec } = statefulSet();
const [container] = spec.template.spec.containers;

class Cluster {
  readonly network: ContainerNetwork;
  /** A pod in another namespace. */
  readonly client: Machine;
  readonly pods: Machine[] = [];
  /** Variables in addition to those of the file. */
  env: Environment = {};

  constructor(network: ContainerNetwork, client: Machine) {
    this.network = network;
    this.client = client;
  }

  static async create(t: ExecutionContext): Promise<Cluster> {
    const network = await ContainerNetwork.create(t);
    mkdirSync(join(network.folder, 'secret'));
    writeFileSync(join(network.folder, 'secret/secret'), randomBytes(32).toString('base64'));
    return new Cluster(network, await network.add());
  }

  /** Creates pods and their DNS records until there are `replicas`. */
  async schedule(replicas: number): Promise<void> {
    while (this.pods.length < replicas) this.pods.push(await this.network.add());
    for (const pod of this.pods) pod.setHosts(this.records(true));
    this.client.setHosts(this.records(false));
  }

  /** The search path completes a name without its namespace only for pods of the same namespace. */
  records(isSameNamespace: boolean): string[] {
    const suffixes = [`.${NAMESPACE}.svc.cluster.local`, `.${NAMESPACE}.svc`, `.${NAMESPACE}`];
    if (isSameNamespace) suffixes.push('');
    return this.pods.flatMap(({ ip }, ordinal) =>
      [`${metadata.name}-${ordinal}.${spec.serviceName}`, spec.serviceName].flatMap((name) =>
        suffixes.map((suffix) => `${ip} ${name}${suffix}`),
      ),
    );
  }

  start(ordinal: number): Program {
    const { args, env } = podSettings(`${metadata.name}-${ordinal}`, NAMESPACE);
    const directories = container.volumeMounts.map(({ name, mountPath }) => {
      const directory = join(this.network.folder, name === 'secret' ? name : `${name}-${ordinal}`);
      mkdirSync(directory, { recursive: true });
      return [mountPath, directory];
    });
    const volumes = Object.fromEntries(directories);
    return (this.pods[ordinal] as Machine).startContainer({ args, env: { ...env, ...this.env }, volumes });
  }

  async scale(replicas: number): Promise<Program[]> {
    const first = this.pods.length;
    await this.schedule(replicas);
    const started = this.pods.slice(first).map((_, index) => this.start(first + index));
    await Promise.all(started.map((node) => node.serving()));
    return started;
  }

  keyval(args: readonly string[], env: Environment = {}): Promise<string> {
    const defaults = { KEYVAL_ENDPOINTS: `keyval.${NAMESPACE}.svc`, KEYVAL_SECRET_FILE: 'secret/secret' };
    return this.client.keyval([...args, '--timeout', '30s'], { ...defaults, ...env });
  }

  /** Returns the status codes of both probes of the last pod, requested as the kubelet does: by IP address, without TLS. */
  probe(): Promise<number[]> {
    const paths = [container.livenessProbe, container.readinessProbe].map(({ httpGet }) => httpGet.path);
    return Promise.all(paths.map((path) => this.network.host.httpStatus(`http://${this.pods.at(-1)?.ip}:6234${path}`)));
  }

  /** A node that has just joined is unready again while it receives its share of the partitions. */
  async probeUntilReady(): Promise<number[]> {
    const deadline = Date.now() + 45_000;
    for (;;) {
      const statuses = await this.probe();
      if (statuses[1] === 200 || Date.now() > deadline) return statuses;
      await sleep(1000);
    }
  }
}

function podAddresses(text: string): string[] {
  return [...new Set(text.match(/keyval-\d[\w.]*:6234/g))].sort();
}

test.serial('StatefulSet: a client in another namespace reaches every pod, and a fourth replica joins', async (t) => {
  const cluster = await Cluster.create(t);
  await cluster.scale(spec.replicas);
  await cluster.keyval(['put', 'greeting', 'hello']);

  const replicas = Number(manualCommand(/^kubectl scale /).at(-1));
  t.is(replicas, 4);
  await cluster.scale(replicas);
  t.deepEqual(await cluster.probeUntilReady(), [200, 200]);
  // The command fails during a hand-over to the new node.
  const listed = await poll(() => cluster.keyval(['cluster', '--output', 'json']).catch(() => ''), Boolean);
  const advertised = podAddresses(listed);
  t.is(advertised.length, replicas);
  const values = advertised.map((address) => cluster.keyval(['get', 'greeting'], { KEYVAL_ENDPOINTS: address }));
  t.deepEqual(await Promise.all(values), ['hello', 'hello', 'hello', 'hello']);
});

test.serial(
  'StatefulSet: the pods accept HTTP requests for every DNS name of the service and reject other names',
  async (t) => {
    const cluster = await Cluster.create(t);
    await cluster.scale(spec.replicas);
    const [pod] = cluster.pods as [Machine];
    for (const suffix of ['', `.${NAMESPACE}`, `.${NAMESPACE}.svc`, `.${NAMESPACE}.svc.cluster.local`])
      t.is(await pod.httpStatus(`http://${spec.serviceName}${suffix}:6234/whoami`), 200, suffix);
    cluster.client.setHosts([`${pod.ip} other.example`]);
    t.is(await cluster.client.httpStatus('http://other.example:6234/whoami'), 403);
  },
);

test.serial(
  'StatefulSet: the cluster resumes after all pods are replaced, even if DNS is outdated at first',
  async (t) => {
    const cluster = await Cluster.create(t);
    const nodes = await cluster.scale(spec.replicas);
    await cluster.keyval(['put', 'greeting', 'hello']);
    await Promise.all(nodes.map((node) => node.stop()));

    const outdated = cluster.records(true);
    cluster.pods.length = 0;
    await cluster.schedule(spec.replicas);
    for (const pod of cluster.pods) pod.setHosts(outdated);
    const restarted = cluster.pods.map((_, ordinal) => cluster.start(ordinal));
    await Promise.all(restarted.map((node) => node.printed(/"msg":"waiting"/)));
    t.deepEqual(await cluster.probe(), [200, 503]);

    await cluster.schedule(spec.replicas);
    await Promise.all(restarted.map((node) => node.serving()));
    t.deepEqual(await cluster.probeUntilReady(), [200, 200]);
    t.is(await cluster.keyval(['get', 'greeting']), 'hello');
  },
);

test.serial(
  'StatefulSet: extra pods wait for the first three pods instead of bootstrapping a second cluster',
  async (t) => {
    const cluster = await Cluster.create(t);
    await cluster.schedule(6);
    const added = [3, 4, 5].map((ordinal) => cluster.start(ordinal));
    await Promise.all(
      added.map((node) => node.printed(/keyval-\d[\w.]*:6234, keyval-\d[\w.]*:6234 to belong to a cluster/)),
    );
    t.deepEqual(await cluster.probe(), [200, 503]);
  },
);

test.serial(
  'StatefulSet: the TLS certificate from the manual is valid for the service and for every replica',
  async (t) => {
    const cluster = await Cluster.create(t);
    const { folder, host } = cluster.network;
    await host.keyval(manualCommand(/^keyval tls init /).slice(1));
    for (const word of manualCommand(/^kubectl create secret .*tls/)) {
      const [, name, file] = /^--from-file=(.+)=(.+)$/.exec(word) ?? [];
      if (name !== undefined && file !== undefined) copyFileSync(join(folder, file), join(folder, 'secret', name));
    }
    cluster.env = tlsVariables();
    await cluster.scale(spec.replicas);
    const [added] = await cluster.scale(spec.replicas + 1);
    t.regex(added?.output ?? '', /"tls":"require"/);
    t.deepEqual(await cluster.probeUntilReady(), [200, 200]);

    const through = (name: string): Environment => ({
      KEYVAL_ENDPOINTS: `keyvals://${name}`,
      KEYVAL_TLS_CA: 'certs/ca.pem',
    });
    await cluster.keyval(['put', 'greeting', 'hello'], through(`keyval.${NAMESPACE}.svc`));
    t.is(await cluster.keyval(['get', 'greeting'], through(`keyval-3.keyval.${NAMESPACE}.svc`)), 'hello');
    const inPod = {
      KEYVAL_ENDPOINTS: `${cluster.env.KEYVAL_ENDPOINTS}`,
      KEYVAL_TLS_CA: 'secret/ca.pem',
      KEYVAL_SECRET_FILE: 'secret/secret',
    };
    t.is(await cluster.pods[0]?.keyval(['get', 'greeting', '--timeout', '30s'], inPod), 'hello');
  },
);
