/** The small components that several Locks views share. */
import type { VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { HolderDocument, ListedKey, LockDocument, LockKind, MissingDocument } from '../../documents/lock-json.ts';
import { keyOf } from '../shared/bytes.ts';
import { escapeText } from '../shared/escape.ts';
import { counted, formatCount, formatDuration } from '../shared/format.ts';
import { Badge, Notice, UserText } from '../shared/page.tsx';
import { linkTo } from '../shared/route.ts';

const KIND_NAMES: Readonly<Record<LockKind, string>> = {
  lock: 'Lock',
  semaphore: 'Semaphore',
  leader: 'Leader',
  registration: 'Registration',
  barrier: 'Barrier',
};

/** Returns the address of a lock's details, or undefined if only the start of its key is known. */
export function lockHref(lock: ListedKey): string | undefined {
  return lock.isKeyTruncated ? undefined : linkTo('locks/show', { key: keyOf(lock) });
}

export function LockLink({ lock }: { readonly lock: ListedKey }): VNode {
  const href = lockHref(lock);
  if (href !== undefined)
    return (
      <a href={href}>
        <Clipped text={keyOf(lock)} />
      </a>
    );
  return (
    <>
      <Clipped text={`${keyOf(lock)}…`} />
      <div class="hint lock-too-long">
        This key is too long to open here ({formatCount(lock.keyBytes)} bytes). Use <code>keyval locks show KEY</code>{' '}
        or <code>keyval locks break KEY</code>.
      </div>
    </>
  );
}

/** Shows a user's text on one line of a table cell. The tooltip has the complete text. */
export function Clipped({ text }: { readonly text: string }): VNode {
  if (text === '') return <span class="hint">–</span>;
  return (
    <span class="lock-clipped" title={escapeText(text)}>
      <UserText text={text} />
    </span>
  );
}

export function Kind({ lock: { kind, limit, permitsHeld = 0, holders } }: { readonly lock: LockDocument }): VNode {
  const mode = holders[0]?.mode ?? 'exclusive';
  return (
    <>
      <Badge tone={kind === 'lock' ? 'neutral' : kind === 'leader' ? 'ok' : 'info'}>{KIND_NAMES[kind]}</Badge>{' '}
      {limit !== undefined && <span class="hint">{`${formatCount(permitsHeld)} of ${counted(limit, 'permit')}`}</span>}
      {limit === undefined && mode !== 'exclusive' && <span class="hint">{mode}</span>}
    </>
  );
}

export function HolderName({ holder }: { readonly holder: HolderDocument }): VNode {
  return holder.abandonedForMs === null ? <Clipped text={holder.name} /> : <Badge tone="warning">Lock-delay</Badge>;
}

/** Shows the rest of a holder's lease. A client renews well before a third is left, so less than that is highlighted. */
export function Lease({ holder }: { readonly holder: HolderDocument }): VNode {
  const { abandonedForMs, leaseMs, leaseLeftMs } = holder;
  if (abandonedForMs !== null) return <>free in {formatDuration(abandonedForMs)}</>;
  if (leaseMs === null || leaseLeftMs === null) return <span class="hint">–</span>;
  const left = formatDuration(leaseLeftMs);
  return (
    <>
      {leaseLeftMs < leaseMs / 3 ? <Badge tone="warning">{left}</Badge> : left}{' '}
      <span class="hint">of {formatDuration(leaseMs)}</span>
    </>
  );
}

export function MissingNotice({ missing }: { readonly missing: MissingDocument }): VNode | null {
  const { silentPartitions, errors } = missing;
  if (silentPartitions === 0) return null;
  return (
    <Notice tone="warning">
      <strong>Locks may be missing:</strong> no primary replied for {counted(silentPartitions, 'partition')}.{' '}
      {errors.length > 0 && `Not replying: ${printable(errors.map(({ endpoint }) => endpoint).join(', '))}. `}
      <a href={linkTo('cluster')}>Check the cluster</a>
    </Notice>
  );
}
