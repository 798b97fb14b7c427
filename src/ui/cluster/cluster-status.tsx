/**
 * Polls `GET /status` once for the header and all views, retains the charts' history while views change, and shows the
 * health of the cluster and the state of a node as badges.
 */
import { type ComponentChildren, type Context, createContext, type VNode } from 'preact';
import { useContext, useRef } from 'preact/hooks';
import type { HealthDocument, NodeDocument, StatusDocument } from '../../documents/status-json.ts';
import { Badge, type Tone } from '../shared/page.tsx';
import { type Polled, usePoll } from '../shared/poll.ts';
import { useSession } from '../shared/session.ts';
import { extendHistory, NO_HISTORY, type Sample } from './history.ts';

const RELOAD_MS = 1000;
/** A node that is frozen or cut off never replies, so the request is repeated after this time. */
const TIMEOUT_MS = 5000;

export interface ClusterState {
  readonly status: StatusDocument;
  readonly samples: readonly Sample[];
}

const StatusContext: Context<Polled<ClusterState> | null> = createContext<Polled<ClusterState> | null>(null);

export function StatusProvider({ children }: { readonly children: ComponentChildren }): VNode {
  const { api } = useSession();
  const history = useRef(NO_HISTORY);
  const polled = usePoll('status', RELOAD_MS, async (signal) => {
    const status = await api.json<StatusDocument>('status', { signal, timeoutMs: TIMEOUT_MS });
    history.current = extendHistory(history.current, status, Date.now());
    return { status, samples: history.current.samples };
  });
  return <StatusContext.Provider value={polled}>{children}</StatusContext.Provider>;
}

export function useClusterStatus(): Polled<ClusterState> {
  return useContext(StatusContext) as Polled<ClusterState>;
}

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
