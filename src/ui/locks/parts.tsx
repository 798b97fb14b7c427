/** The small components and hooks that several Locks views share. */

import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import { printable } from '../../base/printable.ts';
import type { HolderDocument, ListedKey, LockDocument, LockKind, MissingDocument } from '../../documents/lock-json.ts';
import type { UserDocument } from '../../documents/status-json.ts';
import { shortenKey } from '../keys/key-text.ts';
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

/** Shows a lock's key on as many lines as it needs, because keys often differ only at the end. */
export function LockLink({ lock }: { readonly lock: ListedKey }): VNode {
  const href = lockHref(lock);
  const key = href === undefined ? `${keyOf(lock)}…` : keyOf(lock);
  const name = (
    <span class="lock-name" title={escapeText(key)}>
      <UserText text={shortenKey(key)} />
    </span>
  );
  if (href !== undefined) return <a href={href}>{name}</a>;
  return (
    <>
      {name}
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

/** Limits the Locks views to one key prefix, because a restricted user may list only the prefixes that it has. */
export interface Scope {
  readonly prefix: string;
  /** The prefixes that the user may list. */
  readonly prefixes: readonly string[];
}

/** Returns the prefixes whose locks the user may see, in order, without those that a shorter one covers. */
export function visiblePrefixes({ permissions }: UserDocument): string[] {
  const widest: string[] = [];
  for (const prefix of [...permissions.lock, ...permissions.admin].sort()) {
    const last = widest.at(-1);
    if (last === undefined || !prefix.startsWith(last)) widest.push(prefix);
  }
  return widest;
}

/** Shows nothing if the only choice is all keys. */
export function PrefixSelect({ scope, onSelect }: { scope: Scope; onSelect(prefix: string): void }): VNode | null {
  const choices = [...new Set([...scope.prefixes, scope.prefix])];
  if (choices.length === 1 && scope.prefix === '') return null;
  return (
    <label class="lock-prefix">
      Prefix
      <select onChange={({ currentTarget }) => onSelect(choices[currentTarget.selectedIndex] as string)}>
        {choices.map((prefix) => (
          <option key={prefix} selected={prefix === scope.prefix}>
            {prefix === '' ? 'All keys' : escapeText(prefix)}
          </option>
        ))}
      </select>
    </label>
  );
}

/**
 * Returns the items with a unique ID for each row. While a row of a table has the focus, the items keep their previous
 * order and new ones are appended, because a row loses the focus if a live update moves its element.
 */
export function useStableOrder<T>(items: readonly T[], idOf: (item: T) => string): (readonly [id: string, item: T])[] {
  const positions = useRef<ReadonlyMap<string, number>>(new Map());
  const counts: Map<string, number> = new Map();
  const rows = items.map((item) => {
    const id = idOf(item);
    const count = counts.get(id) ?? 0;
    counts.set(id, count + 1);
    return [`${count} ${id}`, item] as const;
  });
  const positionOf = (id: string): number => positions.current.get(id) ?? positions.current.size;
  if (document.activeElement?.closest('tbody')) rows.sort(([one], [other]) => positionOf(one) - positionOf(other));
  positions.current = new Map(rows.map(([id], index) => [id, index]));
  return rows;
}
