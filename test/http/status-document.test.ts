/** The health and the warnings of `GET /status`, for states that are expensive to produce on real nodes. */
import test from 'ava';
import type { UpNode } from '../../src/client/admin/health.ts';
import type { StatusDocument } from '../../src/documents/status-json.ts';
import { statusDocument } from '../../src/http/status/status-document.ts';
import type { SurveyedMember } from '../../src/http/status/survey.ts';
import type { ClusterSummary } from '../../src/protocol/cluster-facts.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import type { StoreFacts } from '../../src/protocol/node-facts.ts';
import { description, fits } from '../helpers/http.ts';

const STORE: StoreFacts = {
  name: 'sqlite',
  mode: 'behind',
  lagMs: 5,
  backupLagMs: 0,
  batches: 1,
  loading: 0,
  refusedRows: 0,
  refusedKeys: [],
  failure: null,
};
const MEMORY = {
  usedBytes: 95,
  maxBytes: 100,
  residentBytes: 0,
  state: 'ok',
  rejectedRequests: 0,
  eviction: 'none',
  evictedKeys: 0,
  partitionsWithoutMemory: 0,
} as const;
const HISTOGRAM = { boundsMs: [1], counts: [0, 0] };
const COUNTERS = { reads: 0, writes: 0, lockRequests: 0, errors: 0, latency: HISTOGRAM, lockWaits: HISTOGRAM };
const PARTITIONS = { total: 3, ok: 3, incomplete: 0, belowMin: 0, withoutPrimary: 0, lost: 0, copying: 0 };

/** How a cluster differs from three healthy nodes. `member` and `facts` apply to the node `c`. */
interface Changes {
  readonly member?: Partial<SurveyedMember>;
  readonly facts?: Partial<UpNode>;
  readonly summary?: Partial<ClusterSummary>;
  readonly leader?: string;
  /** Replaces the nodes `a` and `b`. */
  readonly others?: readonly SurveyedMember[];
  /** If true, `c` serves the request and has not rejoined the cluster after a restart. The others are unreachable. */
  readonly isRestartedAlone?: boolean;
}

function memberOf(address: string, changes: Changes = {}): SurveyedMember {
  const facts = {
    ...{
      endpoint: address,
      version: '1.0.0',
      incarnation: '1',
      protocol: PROTOCOL_VERSION,
      uptimeMs: 1,
      heldKeys: 0,
      clients: 0,
      counters: COUNTERS,
      keys: 0,
      locks: 0,
      waiters: 0,
    },
    ...{ memory: { ...MEMORY, usedBytes: 1 }, store: STORE, obstacle: null },
    partitions: { total: 3, primary: 1, backup: 2, serving: 1 },
    ...changes.facts,
  } as UpNode;
  return {
    ...{ address, slot: 0, zone: '', role: 'data', health: 'up', state: 'up', incarnation: '1', joinedAt: 1, facts },
    ...{
      isCommander: false,
      isVoter: true,
      isReachable: true,
      primaries: 1,
      replicas: 3,
      learning: 0,
      leavesWith: null,
    },
    ...changes.member,
  };
}

function statusOf(changes: Changes): StatusDocument {
  const summary: ClusterSummary = {
    ...{
      id: '1',
      name: 'test',
      foundedAtMs: 0,
      bookVersion: 1,
      voters: ['a', 'b', 'c'],
      clusterVersion: PROTOCOL_VERSION,
    },
    ...{ partitions: PARTITIONS, canLose: 2, goesOnWithout: 1, criticalZones: [] },
    members: { total: 3, up: 3, down: 0, leaving: 0, witnesses: 0 },
    settings: {
      replicas: 3,
      min: 2,
      maxLeaseMs: 1,
      onLoss: 'stop',
      primaries: 'spread',
      replaceAfterMs: 60_000,
      ttlDowntime: 'count',
      eviction: 'none',
      storeMergeMs: 0,
      slowNodes: 'warn',
      asked: [],
    },
    ...changes.summary,
  };
  const base = { clusterName: 'test', unixMs: 0, summary };
  if (changes.isRestartedAlone) {
    const gone = { member: { state: 'unreachable', isReachable: false, facts: null } } as const;
    const members = [memberOf('a', gone), memberOf('b', gone), memberOf('c', { member: { state: 'joining' } })];
    return statusDocument({ ...base, address: 'c', control: { state: 'joining', waitsFor: '', leader: '' }, members });
  }
  const members = [...(changes.others ?? [memberOf('a'), memberOf('b')]), memberOf('c', changes)];
  const control = { state: 'member', waitsFor: '', leader: changes.leader ?? 'a' } as const;
  return statusDocument({ ...base, address: 'a', control, members });
}

const CASES: readonly (readonly [level: string, codes: string, Changes])[] = [
  ['healthy', '', {}],
  ['degraded', 'no-commander', { leader: '' }],
  ['degraded', 'node-slow', { member: { facts: null } }],
  ['degraded', 'memory-high', { facts: { memory: { ...MEMORY, state: 'high' } } }],
  [
    'critical',
    'memory-full memory-rejections',
    { facts: { memory: { ...MEMORY, state: 'full', rejectedRequests: 1 } } },
  ],
  ['healthy', 'upgrade-in-progress', { facts: { protocol: PROTOCOL_VERSION + 1 } }],
  ['critical', 'store-failing', { facts: { store: { ...STORE, failure: 'the disk is full' } } }],
  ['degraded', 'store-lag', { facts: { store: { ...STORE, lagMs: 60_000 } } }],
  ['degraded', 'store-unused', { facts: { store: { ...STORE, mode: 'off' } } }],
  ['healthy', '', { member: { state: 'joining' }, facts: { isJoining: true, store: { ...STORE, mode: 'off' } } }],
  ['critical', 'store-failing', { facts: { isJoining: true, store: { ...STORE, failure: 'the file is damaged' } } }],
  ['degraded', 'option-mismatch', { facts: { mismatches: [{ option: '--users', peer: 'a', effect: 'e', fix: 'f' }] } }],
  ['degraded', 'certificate-expiring', { facts: { certificate: { expiresAtMs: 1, expiresSoon: true } } }],
  [
    'degraded',
    'disk-low',
    { facts: { disks: [{ use: 'state', freeBytes: 0, totalBytes: 1, freeInodes: 0, isLow: true }] } },
  ],
  [
    'healthy',
    'store-excess-writes',
    { facts: { store: { ...STORE, excessWrites: { bytesPerSecond: 2e6, factor: 70 } } } },
  ],
  [
    'healthy',
    'client-certificate-expiring',
    { facts: { certificate: { expiresAtMs: 1, expiresSoon: false, expiringClients: { count: 2, expiresAtMs: 1 } } } },
  ],
  ['healthy', 'file-limit-low', { facts: { lowFileLimit: { connections: 900, maxConnections: 10_000 } } }],
  ['healthy', 'redis-collection-large', { facts: { hasLargeCollection: true } }],
  ['healthy', 'redis-collection-nearly-full', { facts: { nearlyFullCollections: [{ bytes: 800_000 }] } }],
  ['healthy', 'redis-order-slow', { facts: { isSlowedByRedisOrder: true } }],
  ['healthy', 'redis-rejections', { facts: { redisRejections: 2 } }],
  ['healthy', 'critical-zone', { summary: { criticalZones: ['east'] } }],
  ['critical', 'writes-rejected', { facts: { partitions: { total: 3, primary: 1, backup: 2, serving: 0 } } }],
  [
    'critical',
    'partitions-lost partitions-unavailable',
    { summary: { partitions: { ...PARTITIONS, ok: 1, lost: 1, belowMin: 1 } } },
  ],
];

for (const [level, codes, changes] of CASES)
  test(`the cluster's health level is '${level}' if its warnings are [${codes}]${changes.facts?.isJoining ? ' while a node joins' : ''}`, (t) => {
    const status = statusOf(changes);
    t.deepEqual([status.health.level, status.warnings.map(({ code }) => code).join(' ')], [level, codes]);
    t.true(fits(status, description.components.schemas.Status));
  });

test('the nodes are ordered by address, whenever they have joined', (t) => {
  const { nodes } = statusOf({ member: { address: '10.0.0.1:6234', joinedAt: 9 } });
  t.deepEqual(
    nodes.map(({ address }) => address),
    ['10.0.0.1:6234', 'a', 'b'],
  );
});

test('a primary role that has moved to or from a node without a report is still counted', (t) => {
  const early = memberOf('a', { member: { primaries: 2 }, facts: { mapVersion: 0 } });
  const slow = memberOf('b', { member: { primaries: 0, facts: null } });
  t.is(statusOf({ others: [early, slow] }).partitions?.writable, 3);
});

test('the reported number of tolerable node failures drops as soon as a node is unreachable', (t) => {
  const status = statusOf({ member: { state: 'unreachable', isReachable: false, facts: null } });
  t.like(status, { health: { canLoseAndStayAvailable: 0, canLoseWithoutDataLoss: 1 }, partitions: { writable: 2 } });
});

test('a node that is out of memory causes exactly one warning, `memory-full`', (t) => {
  const obstacle = 'partition 0: this node has reached --max-memory; delete keys or raise the limit';
  const partitions = { total: 3, primary: 1, backup: 2, serving: 0 };
  const { health, warnings } = statusOf({ facts: { obstacle, partitions, memory: { ...MEMORY, state: 'full' } } });
  t.is(
    health.summary,
    '3 of 3 nodes are up and 2 of 3 partitions accept writes: 1 node has reached --max-memory. The cluster can lose 2 nodes without losing a key.',
  );
  t.deepEqual(
    warnings.map(({ code, message }) => [code, message]),
    [['memory-full', 'c uses 95 % of --max-memory and is full.']],
  );
  const unreported = statusOf({ facts: { obstacle, partitions } });
  t.deepEqual(
    unreported.warnings.map(({ code }) => code),
    ['memory-full'],
  );
});

test('the status summary explains why the cluster cannot tolerate a node failure', (t) => {
  const reasonOf = ({ summary, member = {} }: Changes): string | undefined =>
    statusOf({ member, summary: { goesOnWithout: 0, canLose: 1, ...summary } }).health.summary.split('. ')[1];
  const effect = 'so a node failure could stop writes but would lose no keys.';
  const summary = { partitions: { ...PARTITIONS, ok: 1, incomplete: 2 } };
  t.is(reasonOf({ summary, member: { learning: 2 } }), `Replicas are still catching up, ${effect}`);
  t.is(reasonOf({ summary }), `2 partitions lack a replica, ${effect}`);
  t.is(reasonOf({ summary: { voters: ['a'] } }), `The cluster has only 1 voter, ${effect}`);
  t.is(reasonOf({ member: { state: 'joining', health: 'down' } }), `1 node is still joining, ${effect}`);
  t.is(
    reasonOf({ summary: { canLose: 0 }, member: { state: 'down', health: 'down' } }),
    'Another failure could stop writes and lose keys.',
  );
});

test("a restarted node that cannot reach a majority is reported as 'joining'", (t) => {
  const { health, warnings, nodes } = statusOf({ isRestartedAlone: true });
  t.is(nodes[2]?.state, 'joining');
  t.is(statusOf({ member: { state: 'joining' } }).nodesUp, 3);
  t.is(statusOf({ member: { state: 'down', health: 'down' } }).nodesUp, 2);
  t.regex(statusOf({ member: { state: 'joining' } }).health.summary, /^3 of 3 nodes are up/);
  t.regex(health.summary, /^This node cannot reach a majority/);
  t.like(warnings, [
    { code: 'not-joined', message: 'c has restarted and has not rejoined its cluster yet.' },
    { code: 'no-majority' },
  ]);
});

test('the status document never reveals a key name, not even of a hot key or a key that the database rejected', (t) => {
  const hot = [{ key: 'payroll/hot', role: 'primary', readsPerSecond: 1, nodes: 0, clients: 0 }] as const;
  const status = statusOf({ facts: { hot, store: { ...STORE, refusedRows: 1, refusedKeys: ['payroll/row'] } } });
  t.is(status.warnings[0]?.code, 'store-rejects-rows');
  t.false(JSON.stringify(status).includes('payroll'));
});

test('the status shows how many keys a node stores (heldKeys)', (t) => {
  t.is(statusOf({ facts: { keys: 0, heldKeys: 137 } }).nodes[2]?.report?.heldKeys, 137);
});
