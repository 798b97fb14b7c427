/** Maps the words that readers know from other systems to the words of the manual. */
import { termsOf } from './terms.ts';

/** Each line has the readers' words, and after the colon the words that are searched for as well. */
const SYNONYMS = `
  docker podman dockerfile: container compose
  k8s helm: kubernetes
  ssl https mtls encrypt encryption: tls
  auth authentication authorization acl rbac permission credentials: user password role
  mutex: lock
  ttl expiry expiration: expire ttl
  persistence persist disk: durable store
  postgres: postgresql
  monitoring grafana observability: metrics prometheus
  throttle: rate limiter
  snapshot: backup
  ui gui console: dashboard
  cli: command
  config env: configuration environment
  quickstart started install: tutorial
  troubleshooting: incidents symptom
  performance throughput latency: benchmarks
  mock fake: test
  oom: memory
  swap optimistic: cas
  rest: http
  crash dies outage: failure failing failover
  brain quorum consensus: quorum majority
  downgrade: upgrading rollback
  feature toggle: settings mirror
  region datacenter: zone
  binary: buffer bytes
  acquire: lock
  timeout: wait
  increment counter: incr
  scale scaling: adding removing
`;

const synonyms = new Map(
  SYNONYMS.trim()
    .split('\n')
    .flatMap((line) => {
      const [readers = '', manual = ''] = line.split(':');
      return termsOf(readers).map((term) => [term, termsOf(manual)] as const);
    }),
);

/** Returns the stems to search for besides the stem `term`. */
export function synonymsOf(term: string): readonly string[] {
  return synonyms.get(term) ?? [];
}
