/** The schemas and parameters of `GET /status` and `GET /partitions`. */
import { EVICTION_POLICIES } from '../../base/eviction-policy.ts';
import { WARNING_SEVERITIES } from '../../documents/status-json.ts';
import { array, count, flag, nullable, object, text } from './schema.ts';

const number = { type: 'number' };
const addresses = array(text);
const histogram = object({ boundsMs: array(number), counts: array(count) });

const report = object({
  version: text,
  incarnation: text,
  uptimeMs: count,
  memory: object({
    usedBytes: number,
    maxBytes: number,
    state: nullable({ enum: ['ok', 'high', 'full'] }),
    eviction: { enum: [...EVICTION_POLICIES] },
  }),
  store: nullable(object({ mode: { enum: ['behind', 'through', 'off'] }, lagMs: number, failure: nullable(text) })),
  heldKeys: nullable(count),
  keys: count,
  locks: count,
  waiters: count,
  clients: nullable(count),
  counters: nullable(
    object({
      reads: count,
      writes: count,
      lockRequests: count,
      errors: count,
      latency: histogram,
      lockWaits: histogram,
    }),
  ),
});

const node = object({
  address: text,
  zone: text,
  role: { enum: ['data', 'witness', 'standby'] },
  state: { enum: ['up', 'down', 'leaving', 'unreachable', 'joining'] },
  isCommander: flag,
  isVoter: flag,
  partitions: object({ primary: count, inSync: count, catchingUp: count }),
  report: nullable(report),
});

const warning = object({
  code: { enum: Object.keys(WARNING_SEVERITIES) },
  severity: { enum: ['critical', 'warning', 'info'] },
  node: nullable(text),
  message: text,
  action: text,
});

const partition = object({
  partition: count,
  state: { enum: ['ok', 'incomplete', 'below-min', 'no-primary', 'lost'] },
  version: count,
  epoch: count,
  primary: nullable(text),
  inSync: addresses,
  eligible: addresses,
  target: addresses,
  catchingUp: addresses,
  missing: addresses,
  lost: nullable(object({ sinceMs: number, keepers: addresses })),
});

export const statusSchemas: Readonly<Record<string, object>> = {
  Status: object({
    cluster: text,
    servedBy: text,
    mapVersion: count,
    isMapOutdated: flag,
    health: object({
      level: { enum: ['healthy', 'degraded', 'critical', 'starting'] },
      summary: text,
      canLoseAndStayAvailable: nullable(count),
      canLoseWithoutDataLoss: nullable(count),
    }),
    partitions: nullable(
      object({ total: count, writable: count, underReplicated: count, unavailable: count, lost: count }),
    ),
    nodesUp: count,
    nodes: array(node),
    warnings: array(warning),
  }),
  Partitions: object({ mapVersion: count, isMapOutdated: flag, total: count, partitions: array(partition) }),
};

export const statusParameters: Readonly<Record<string, { readonly schema: object; readonly description: string }>> = {
  offset: { schema: count, description: 'The number of matching entries to skip.' },
  unhealthy: { schema: flag, description: 'Lists only the partitions that lack a primary or a replica.' },
};
