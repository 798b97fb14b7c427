/** The badges for the health of the cluster and for the state of a node. */
import type { VNode } from 'preact';
import type { HealthDocument, NodeDocument } from '../../documents/status-json.ts';
import { Badge, type Tone } from '../shared/page.tsx';

const LEVELS: Readonly<Record<HealthDocument['level'], readonly [Tone, string]>> = {
  healthy: ['ok', 'Healthy'],
  degraded: ['warning', 'Degraded'],
  critical: ['danger', 'Critical'],
  starting: ['info', 'Starting'],
};

const STATE_TONES: Readonly<Record<NodeDocument['state'], Tone>> = {
  up: 'ok',
  down: 'danger',
  unreachable: 'danger',
  leaving: 'warning',
  joining: 'info',
};

/** Stale data says nothing about the current health, so the badge then shows that it is unknown. */
export function HealthBadge({
  health,
  isStale,
}: {
  readonly health: HealthDocument;
  readonly isStale: boolean;
}): VNode {
  const [tone, label] = isStale ? (['neutral', 'Unknown'] as const) : LEVELS[health.level];
  return <Badge tone={tone}>{label}</Badge>;
}

export function StateBadge({ state }: Pick<NodeDocument, 'state'>): VNode {
  return <Badge tone={STATE_TONES[state]}>{state}</Badge>;
}
