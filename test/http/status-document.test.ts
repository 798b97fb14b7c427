/** The health and the warnings of `GET /status`, for states that are expensive to produce on real nodes. */
import test from 'ava';
import type { UpNode } from '../../src/client/admin/health.ts';
import { statusDocument } from '../../src/http/status/status-document.ts';
import type { SurveyedMember } from '../../src/http/status/survey.ts';
import type { StatusDocument } from '../../src/json/documents/status-json.ts';
import type { ClusterSummary } from '../../src/protocol/cluster-facts.ts';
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
const MEMORY = { usedBytes: 95, maxBytes: 100, residentBytes: 0 };
const PARTITIONS = { total: 3, ok: 3, incomplete: 0, belowMin: 0, withoutPrimary: 0, lost: 0 };

/** How a cluster differs from three healthy nodes. `member` and `facts` apply to the node `c`. */
interface Changes {
  readonly member?: Partial<SurveyedMember>;
  readonly facts?: Partial<UpNode>;
  readonly summary?: Partial<ClusterSummary>;
  readonly leader?: string;
}

function memberOf(address: string, changes: Changes = {}): SurveyedMember {
  // Like a node of an older release, it reports no counters, clients or memory state.
  const facts = {
    ...{
      endpoint: address,
      version: '1.0.0',
      incarnation: '1',
      protocol: 5,
      uptimeMs: 1,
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
    ...{ isCommander: false, isVoter: true, isReachable: true, primaries: 1, replicas: 3, learning: 0 },
    ...changes.member,
  };
}

function statusOf(changes: Changes): StatusDocument {
  const summary: ClusterSummary = {
    ...{ id: '1', name: 'test', foundedAtMs: 0, bookVersion: 1, voters: ['a', 'b', 'c'], clusterVersion: 5 },
    ...{ partitions: PARTITIONS, canLose: 2, goesOnWithout: 1 },
    members: { total: 3, up: 3, down: 0, leaving: 0, witnesses: 0 },
    settings: { replicas: 3, min: 2, maxLeaseMs: 1, onLoss: 'stop' },
    ...changes.summary,
  };
  const members = [memberOf('a'), memberOf('b'), memberOf('c', changes)];
  const control = { state: 'member', waitsFor: '', leader: changes.leader ?? 'a' } as const;
  return statusDocument({ clusterName: 'test', address: 'a', unixMs: 0, control, summary, members });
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
  [
    'degraded',
    'memory-blocks-upgrade upgrade-in-progress',
    { facts: { protocol: 4, memory: MEMORY }, summary: { clusterVersion: 4 } },
  ],
  ['critical', 'store-failing', { facts: { store: { ...STORE, failure: 'the disk is full' } } }],
  ['degraded', 'store-lag', { facts: { store: { ...STORE, lagMs: 60_000 } } }],
  ['degraded', 'store-unused', { facts: { store: { ...STORE, mode: 'off' } } }],
  ['degraded', 'certificate-expiring', { facts: { certificate: { expiresAtMs: 1, expiresSoon: true } } }],
  ['healthy', 'critical-zone', { summary: { criticalZones: ['east'] } }],
  ['critical', 'writes-rejected', { facts: { partitions: { total: 3, primary: 1, backup: 2, serving: 0 } } }],
  [
    'critical',
    'partitions-lost partitions-unavailable',
    { summary: { partitions: { ...PARTITIONS, ok: 1, lost: 1, belowMin: 1 } } },
  ],
];

for (const [level, codes, changes] of CASES)
  test(`the cluster is ${level} with the warnings [${codes}]`, (t) => {
    const status = statusOf(changes);
    t.deepEqual([status.health.level, status.warnings.map(({ code }) => code).join(' ')], [level, codes]);
    t.true(fits(status, description.components.schemas.Status));
  });

test('a failure that the cluster map does not show yet already lowers the fault tolerance', (t) => {
  const status = statusOf({ member: { state: 'unreachable', isReachable: false, facts: null } });
  t.like(status, { health: { canLoseAndStayAvailable: 0, canLoseWithoutDataLoss: 1 }, partitions: { writable: 2 } });
});

test('hot keys and the keys that the store rejects are not revealed', (t) => {
  const hot = [{ key: 'payroll/hot', role: 'primary', readsPerSecond: 1, nodes: 0, clients: 0 }] as const;
  const status = statusOf({ facts: { hot, store: { ...STORE, refusedRows: 1, refusedKeys: ['payroll/row'] } } });
  t.is(status.warnings[0]?.code, 'store-rejects-rows');
  t.false(JSON.stringify(status).includes('payroll'));
});
