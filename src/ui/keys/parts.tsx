/** The small components that several Keys views share. */
import type { VNode } from 'preact';
import type { ApiError } from '../shared/api.ts';
import { formatDuration } from '../shared/format.ts';
import { ErrorNotice, Notice, type Tone, UserText } from '../shared/page.tsx';
import { linkTo } from '../shared/route.ts';
import { describeEscapes, folderNamesOf, folderOf, shortenKey } from './key-text.ts';

/** A deeper path shows only its last folders. */
const CRUMBS_MAX = 12;
const EXPLAINED_ESCAPES_MAX = 6;

export function linkToKey(key: string): string {
  return linkTo('keys/key', { key });
}

export type Layout = 'folders' | 'flat' | 'deleted' | 'usage';

export function linkToPrefix(prefix: string, layout: Layout = 'folders'): string {
  return linkTo('keys', { prefix: prefix || undefined, [layout]: layout !== 'folders' });
}

export function formatTtl(ttlMs: number | undefined): string {
  return ttlMs === undefined ? 'None' : formatDuration(ttlMs);
}

export function KeysTabs({ current }: { readonly current: 'browse' | 'hot' }): VNode {
  return (
    <nav class="tabs" aria-label="Key lists">
      <a href={linkTo('keys')} aria-current={current === 'browse' ? 'page' : undefined}>
        Browse
      </a>
      <a href={linkTo('keys/hot')} aria-current={current === 'hot' ? 'page' : undefined}>
        Hot keys
      </a>
    </nav>
  );
}

/** Shows a key or prefix as a path in which each folder is a link. */
export function Breadcrumbs({ path, layout }: { readonly path: string; readonly layout?: Layout }): VNode {
  const names = folderNamesOf(path);
  const last = path.slice(folderOf(path).length);
  const hidden = Math.max(0, names.length - CRUMBS_MAX);
  return (
    <nav class="breadcrumbs" aria-label="Breadcrumbs">
      <a href={linkToPrefix('', layout)}>All keys</a>
      {hidden > 0 && <span>…</span>}
      {names.slice(hidden).map((name, index) => {
        const prefix = names.slice(0, hidden + index + 1).join('');
        return (
          <span key={prefix}>
            <a href={linkToPrefix(prefix, layout)}>
              <UserText text={shortenKey(name)} />
            </a>
          </span>
        );
      })}
      {last !== '' && (
        <span>
          <UserText text={shortenKey(last)} />
        </span>
      )}
    </nav>
  );
}

export function TooLong({ what }: { readonly what: 'key' | 'prefix' }): VNode {
  return (
    <Notice tone="warning">
      This {what} is too long for a URL, so the dashboard cannot use it. Use the <code>keyval</code> command or a client
      library instead.
    </Notice>
  );
}

/** Explains the escape sequences in a field, because a user who types `C:\new` does not expect a line feed. */
export function EscapeNote({ typed }: { readonly typed: string }): VNode | null {
  const escapes = describeEscapes(typed);
  if (escapes.length === 0) return null;
  return (
    <Notice tone="warning">
      {escapes.slice(0, EXPLAINED_ESCAPES_MAX).join(', ')}
      {escapes.length > EXPLAINED_ESCAPES_MAX && ', and so on'}. Write <code>\\</code> for each literal backslash.
    </Notice>
  );
}

/** Shows why a change failed. The dashboard sends no fencing tokens, so KV_FENCED means that the key is ephemeral. */
export function WriteError({ name, error }: { readonly name: string; readonly error: ApiError | null }): VNode {
  if (error?.code !== 'KV_FENCED') return <ErrorNotice error={error} />;
  return <Ephemeral name={name} tone="danger" />;
}

export function Ephemeral({ name, tone }: { readonly name: string; readonly tone: Tone }): VNode {
  return (
    <Notice tone={tone}>
      <strong>This key is ephemeral.</strong> It belongs to the client that holds the lock on the same key, and only
      that client can change it. It is deleted when the lock is released or expires. To remove it now,{' '}
      <a href={linkTo('locks/show', { key: name })}>open the lock</a> and break it.
    </Notice>
  );
}
