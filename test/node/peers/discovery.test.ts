/** When a node searches for other nodes, and which ones it connects to. The test plays the network. */
import test from 'ava';
import { formatAddress } from '../../../src/base/address.ts';
import { type JoinSource, parseJoinSource } from '../../../src/base/join-source.ts';
import type { Address } from '../../../src/base/ports.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { LinkedPeers } from '../../../src/node/control/linked-peers.ts';
import { Discovery } from '../../../src/node/peers/discovery.ts';
import type { Peer } from '../../../src/node/peers/peer.ts';
import type { ProbeReply } from '../../../src/node/peers/probe.ts';
import { contextOf } from '../support/context.ts';

const X = '1'.repeat(16);
const Y = '2'.repeat(16);

/** A node at 10.0.0.9 that runs discovery. DNS and the other nodes are lookup tables. */
class Scene {
  nowMs = 0;
  clusterId = '';
  readonly context: NodeContext;
  commanderHeardMs = Number.NEGATIVE_INFINITY;
  members: { health: string }[] | null = null;
  /** Maps a host name to its addresses. */
  readonly hosts = new Map<string, readonly string[]>();
  /** Maps an address to its reply to a probe. */
  readonly nodes = new Map<string, ProbeReply | KeyvalError>();
  /** The addresses that discovery has reported to the control plane as too old. */
  readonly tooOld: string[] = [];
  /** The existing and pending links, by address. */
  readonly links = new Map<string, Partial<Peer>>();
  /** The times of the DNS lookups. */
  readonly askedMs: number[] = [];
  readonly probed: string[] = [];
  readonly lines: string[] = [];
  readonly discovery: Discovery;

  constructor(...joins: readonly string[]) {
    const scene = this;
    this.context = contextOf({
      control: {
        peers: new LinkedPeers(),
        dialFailed: (address) => void this.tooOld.push(address),
        get commanderHeardMs() {
          return scene.commanderHeardMs;
        },
      },
      log: { write: (_level, _event, fields) => void this.lines.push(JSON.stringify(fields)) },
      settings: { joins: joins.map((text) => parseJoinSource(text) as JoinSource), members: [] },
      get identity() {
        return { address: '10.0.0.9:6234', nodeId: 9, clusterId: scene.clusterId };
      },
      get nowMs() {
        return scene.nowMs;
      },
      get clusterMap() {
        return scene.members === null ? null : ({ members: scene.members } as unknown as ClusterMap);
      },
      ports: { lookUps: { hosts: (name) => this.#lookUp(name), services: () => Promise.resolve([]) } },
    });
    const links = {
      get: (address: string) => this.links.get(address) ?? null,
      to: (address: string) => this.#link(address),
      toUnaware: (address: string) => void this.#link(address),
      forget: (address: string) => void this.links.delete(address),
    };
    this.discovery = new Discovery(this.context, null as never, links as never, (address) => this.#probe(address));
  }

  get searchReport(): string {
    return this.context.control.searchReport;
  }

  #lookUp(name: string): Promise<readonly string[]> {
    this.askedMs.push(this.nowMs);
    const found = this.hosts.get(name);
    return found === undefined ? Promise.reject(new Error('there is no such name')) : Promise.resolve(found);
  }

  #probe(address: Address): Promise<ProbeReply> {
    const text = formatAddress(address);
    this.probed.push(text);
    const answer = this.nodes.get(text);
    if (answer instanceof KeyvalError) return Promise.reject(answer);
    return answer === undefined ? Promise.reject(new Error('nobody answers')) : Promise.resolve(answer);
  }

  #link(address: string): Peer {
    const peer = { control: null, slot: 0xffff, lostAtMs: this.nowMs };
    this.links.set(address, this.links.get(address) ?? peer);
    return peer as unknown as Peer;
  }

  /** Lets time pass in ticks of 100 ms. */
  async run(forMs: number): Promise<void> {
    for (const endMs = this.nowMs + forMs; this.nowMs < endMs; this.nowMs += 100) {
      this.discovery.tick();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  node(address: string, nodeId: number, clusterId = '', at = address): void {
    this.nodes.set(at, { address, nodeId, clusterId });
  }
}

test('discovery retries with a backoff from 1 to 30 s, and pauses while all members are up', async (t) => {
  const scene = new Scene('dns:kv');
  await scene.run(100_000);
  const pauses = scene.askedMs.slice(1).map((ms, at) => Math.round((ms - (scene.askedMs[at] as number)) / 1000));
  t.deepEqual(pauses, [1, 2, 4, 8, 16, 30, 30]);

  scene.members = [{ health: 'up' }, { health: 'up' }];
  scene.commanderHeardMs = Number.POSITIVE_INFINITY;
  scene.askedMs.length = 0;
  await scene.run(60_000);
  t.deepEqual(scene.askedMs, []);
  scene.members = [{ health: 'up' }, { health: 'down' }];
  await scene.run(3500);
  t.is(scene.askedMs.length, 3);
});

test('discovery connects to the address that a node advertises, not the one that was probed', async (t) => {
  const scene = new Scene('dns:kv', '10.0.0.3');
  scene.hosts.set('kv', ['10.0.0.1', '10.0.0.9']);
  scene.node('kv-1.example:6234', 1, X, '10.0.0.1:6234');
  scene.node('10.0.0.9:6234', 9);
  scene.node('10.0.0.3:6234', 3, X);
  await scene.run(100);
  t.deepEqual([...scene.links.keys()].sort(), ['10.0.0.3:6234', 'kv-1.example:6234']);
  t.is(scene.searchReport, '');
});

test('H38: a node that is too old stops the search only if no other cluster was found', async (t) => {
  for (const clusterId of ['', X]) {
    const scene = new Scene('10.0.0.1', '10.0.0.2');
    scene.nodes.set('10.0.0.1:6234', new KeyvalError('KV_VERSION', 'upgrade the older one'));
    scene.node('10.0.0.2:6234', 2, clusterId);
    await scene.run(100);
    t.deepEqual(scene.tooOld, clusterId === '' ? ['10.0.0.1:6234'] : []);
  }
});

test('a node that discovers two clusters joins neither and reports both', async (t) => {
  const scene = new Scene('dns:kv');
  scene.hosts.set('kv', ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
  scene.node('10.0.0.1:6234', 1, X);
  scene.node('10.0.0.2:6234', 2, Y);
  scene.node('10.0.0.3:6234', 3);
  await scene.run(100);
  t.is(scene.links.size, 0);
  t.regex(scene.searchReport, new RegExp(`10.0.0.1:6234 belongs to ${X}, 10.0.0.2:6234 belongs to ${Y}`));
});

test('a member connects only to discovered members of its own cluster', async (t) => {
  const scene = new Scene('dns:kv');
  scene.clusterId = X;
  scene.hosts.set('kv', ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
  scene.node('10.0.0.1:6234', 1, X);
  scene.node('10.0.0.2:6234', 2, Y);
  scene.node('10.0.0.3:6234', 3);
  await scene.run(100);
  t.deepEqual([...scene.links.keys()], ['10.0.0.1:6234']);
  t.is(
    scene.searchReport,
    `10.0.0.2:6234: 10.0.0.2:6234 is ignored because it belongs to cluster ${Y}, but this node belongs to ${X}`,
  );
});

test('discovery forgets a node that has disappeared from DNS only once the node is unreachable', async (t) => {
  const scene = new Scene('dns:kv');
  scene.hosts.set('kv', ['10.0.0.1', '10.0.0.2']);
  scene.node('10.0.0.1:6234', 1);
  scene.node('10.0.0.2:6234', 2);
  await scene.run(100);
  scene.hosts.set('kv', []);
  await scene.run(5000);
  t.is(scene.links.size, 2);
  t.regex(scene.searchReport, /dns:kv:6234: resolves to no addresses/);
  scene.nodes.clear();
  await scene.run(100_000);
  t.is(scene.links.size, 0);
});

test("discovery reports a node whose advertised address is loopback or equals the local node's address", async (t) => {
  const scene = new Scene('10.0.0.1', '10.0.0.2');
  scene.node('127.0.0.1:6234', 1, X, '10.0.0.1:6234');
  scene.node('10.0.0.9:6234', 2, X, '10.0.0.2:6234');
  await scene.run(100);
  t.is(scene.links.size, 0);
  t.deepEqual(scene.searchReport.split('; '), [
    '10.0.0.1:6234: advertises 127.0.0.1:6234, which other machines cannot reach',
    'restart that node with --advertise 10.0.0.1:6234',
    '10.0.0.2:6234: advertises 10.0.0.9:6234, the same address as this node',
    'give each node its own --advertise',
  ]);
});

test('discovery tracks at most 256 addresses, and replaces the oldest first', async (t) => {
  const scene = new Scene('dns:kv');
  const hosts = (net: number): string[] => Array.from({ length: 300 }, (_, at) => `10.${net}.${at >> 8}.${at & 255}`);
  scene.hosts.set('kv', hosts(1));
  await scene.run(100);
  t.is(new Set(scene.probed).size, 256);
  t.regex(scene.searchReport, /^more than 256 addresses; the rest are ignored/);
  scene.hosts.set('kv', hosts(2).slice(0, 200));
  scene.probed.length = 0;
  await scene.run(1500);
  t.is(scene.probed.length, 256);
  t.is(scene.probed.filter((address) => address.startsWith('10.2.')).length, 200);
});
